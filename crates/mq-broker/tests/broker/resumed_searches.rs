//! Searches that resume without a token.

use crate::running::*;
use mq_auth::Session;
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_broker::search::{Query, Remaining, Search};
use mq_model::controller::Request;
use mq_model::image::Cut;
use mq_types::Offset;

async fn search_to_end(client: &BrokerSession, from: u64) -> Result<(), Error> {
    let resume = [(0, Remaining { from, to: None })].into();
    let mut search =
        Search::open(client, Query { topic: "t".to_owned(), resume, ..Query::default() }).await?;
    while !search.is_done() {
        let _turn = search.ready().await?;
        search = search.turn().await?.0;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_search_of_another_client_neither_causes_nor_hides_a_truncation_error() {
    let broker = start().await;
    create(&broker, "t", 1).await;
    produce(&broker, "t", 0, &["a"; 9]).await;
    let [first, reconnected, other] = [(1, 8), (1, 9), (2, 8)].map(|(host, port)| {
        broker.with_session(Session::anonymous(([127, 0, 0, host], port).into(), "test"))
    });
    search_to_end(&first, 0).await.unwrap();

    let cut = Cut::new(resolved(&broker, "t", 0).quorum, Offset(5));
    first.change_metadata(Request::RecordCuts(vec![cut])).await.unwrap();
    search_to_end(&other, 9).await.unwrap();
    search_to_end(&other, 0).await.unwrap();
    assert!(matches!(search_to_end(&reconnected, 9).await, Err(Error::LogCut { cut: Offset(5), .. })));
    broker.stop().await;
}
