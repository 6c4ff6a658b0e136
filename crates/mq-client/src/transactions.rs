//! The calls that show and abort the transactions of Kafka's producers.

use mq_proto::v1;

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Lists transactional ids in their order, without partitions. The page fields of `request` are ignored.
    pub async fn list_transactions(
        &self,
        request: v1::ListTransactionsRequest,
    ) -> Result<Vec<v1::Transaction>, ClientError> {
        let page =
            |page_token| v1::ListTransactionsRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::ListTransactionsResponse| (page.transactions, page.next_page_token);
        let endless = "a list of transactions that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(transaction.list_transactions), split).await
    }

    /// Describes a transactional id with its last transaction; `None`: the id is not known.
    pub async fn describe_transaction(&self, id: &str) -> Result<Option<v1::Transaction>, ClientError> {
        let request = v1::DescribeTransactionRequest { transactional_id: id.to_owned() };
        Ok(self.query(request, rpc!(transaction.describe_transaction)).await?.transaction)
    }

    /// Aborts an open transaction and fences its producer. Returns the transaction as it was before.
    pub async fn abort_transaction(
        &self,
        request: v1::AbortTransactionRequest,
    ) -> Result<v1::Transaction, ClientError> {
        let response = self.command(request, rpc!(transaction.abort_transaction)).await?;
        response.transaction.ok_or_else(|| self.unexpected("AbortTransaction without its transaction"))
    }

    /// Names the transactions at which readers of a topic stop, the oldest first.
    pub async fn explain_held_back(
        &self,
        request: v1::ExplainHeldBackRequest,
    ) -> Result<Vec<v1::HealthFinding>, ClientError> {
        Ok(self.query(request, rpc!(transaction.explain_held_back)).await?.findings)
    }
}
