//! The configs that are stored while the cluster may still have older brokers.

use super::to_store;
use mq_broker::image::Image;
use mq_types::Level;

#[test]
fn below_their_level_harmless_configs_are_left_out_and_others_refused() {
    let image = Image { level: Level::FIRST, ..Image::default() };
    let asked = [("cleanup.policy", " compact"), ("segment.jitter.ms", "5"), ("min.insync.replicas", "2")];
    let stored = to_store(&image, asked).map_err(|refusal| refusal.message);
    assert_eq!(stored, Ok([("cleanup.policy".to_owned(), "compact".to_owned())].into()));
    for asked in
        [("cleanup.policy", ""), ("message.timestamp.after.max.ms", "5"), ("min.insync.replicas", "3")]
    {
        let refused =
            to_store(&image, [asked]).is_err_and(|refusal| refusal.message.contains("needs level 2"));
        assert!(refused, "{asked:?}");
    }
}
