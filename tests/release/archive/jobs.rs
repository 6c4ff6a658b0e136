//! The IDs and outcomes of jobs survive a promotion and a restore.

use super::standby::{pair, run, ship};
use crate::fixtures::brokers::Clients;
use mq_tests::process::scratch;

#[test]
fn ids_and_outcomes_survive_a_promotion_and_a_restore() {
    for take_over in [&["standby promote --fence"][..], &["standby stop --yes", "backup restore"]] {
        let dir = scratch();
        let [mut primary, standby] = pair(dir.path(), 1);
        run(&primary, &["topic create work", "queue alter work g --set lock.ms=1000"]);
        for id in ["pending", "cancelled"] {
            primary.ok(&format!("job enqueue work first --id {id} --delay 1h"));
        }
        ship(&primary, &standby, "one");
        primary.ok("job cancel work cancelled");
        ship(&primary, &standby, "two");
        primary.kill_all();

        run(&standby, take_over);
        standby.ok("job enqueue work second --id pending");
        for (id, state) in [("pending", "delayed"), ("cancelled", "cancelled")] {
            let status: serde_json::Value =
                serde_json::from_str(&standby.ok(&format!("job status work {id} -o json"))).unwrap();
            assert_eq!(status["state"], state, "{take_over:?}");
        }
        assert_eq!(standby.ok("consume work -o start:end -f %v,"), "first,first,");
    }
}
