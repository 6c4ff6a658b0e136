//! A baseline: a sorted file with one fact a line. A fact that is gone is a break, and a new one must be recorded.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::{in_repository, is_updating, read};

/// Statements about what programs can use, each on one line.
pub(super) type Facts = BTreeSet<String>;

/// The facts that releases have promised.
pub(super) struct Baseline {
    path: PathBuf,
    pub(super) facts: Facts,
}

impl Baseline {
    /// Reads `tests/baselines/NAME.txt`.
    pub(super) fn named(name: &str) -> Baseline {
        Baseline::at(in_repository(&format!("tests/baselines/{name}.txt")))
    }

    fn at(path: PathBuf) -> Baseline {
        Baseline { facts: read(&path).lines().map(str::to_owned).collect(), path }
    }

    /// Panics unless the present facts are those of the baseline.
    #[track_caller]
    pub(super) fn check(&self, present: &Facts) {
        self.check_or(present, |_| false);
    }

    /// The same as [`Baseline::check`], where a fact that is not listed any more may still hold: a bound that was widened.
    #[track_caller]
    pub(super) fn check_or(&self, present: &Facts, still_holds: impl Fn(&str) -> bool) {
        let complaints = self.compare(present, still_holds, is_updating());
        assert!(complaints.is_empty(), "{complaints}");
    }

    /// What is wrong, or an empty text. With `adds`, new facts are written to the file. No fact is ever removed from it.
    fn compare(&self, present: &Facts, still_holds: impl Fn(&str) -> bool, adds: bool) -> String {
        let gone = self.facts.difference(present).filter(|fact| !still_holds(fact));
        let gone: String = gone.map(|fact| format!("  - {fact}\n")).collect();
        let new: String = present.difference(&self.facts).map(|fact| format!("  + {fact}\n")).collect();
        let (path, mut complaints) = (self.path.display(), String::new());
        if !gone.is_empty() {
            complaints += &format!(
                "This change breaks programs: facts of {path} do not hold any more. Restore them, or delete their lines \
                 and give the upgrade step in the changelog.\n{gone}"
            );
        }
        if adds {
            let all: String = self.facts.union(present).map(|fact| format!("{fact}\n")).collect();
            std::fs::write(&self.path, all).expect("the baseline can be written");
        } else if !new.is_empty() {
            complaints += &format!("{path} lacks new facts. To promise them, run with MQ_UPDATE=1.\n{new}");
        }
        complaints
    }
}

fn facts(lines: &[&str]) -> Facts {
    lines.iter().map(|&line| line.to_owned()).collect()
}

#[test]
fn an_update_adds_what_is_new_and_still_fails_for_what_is_gone() {
    let dir = mq_tests::process::scratch();
    let path = dir.path().join("baseline.txt");
    std::fs::write(&path, "gone\nkept\nwidened\n").unwrap();
    let compare =
        |adds| Baseline::at(path.clone()).compare(&facts(&["kept", "added"]), |fact| fact == "widened", adds);

    let complaints = compare(false);
    assert!(
        complaints.contains("- gone\n") && complaints.contains("MQ_UPDATE=1.\n  + added\n"),
        "{complaints}"
    );
    assert!(!complaints.contains("widened") && !complaints.contains("- kept"), "{complaints}");
    assert_eq!(read(&path), "gone\nkept\nwidened\n");

    assert!(compare(true).ends_with("- gone\n"));
    assert_eq!(read(&path), "added\ngone\nkept\nwidened\n");
}
