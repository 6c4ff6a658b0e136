//! `swarm` draws every feature, also together with the others, and its runs reach them.

use mq_sim::{Feature, RunConfig, Scenario, TranscriptDetail, markers, run};
use mq_types::{Level, Levels};
use std::collections::BTreeSet;

fn swarm(seeds_count: u64) -> impl Iterator<Item = RunConfig> {
    (0..seeds_count).map(|seed| RunConfig::draw(seed, Scenario::Swarm))
}

#[test]
fn swarm_draws_each_feature_often_and_leaves_it_out_often() {
    for feature in Feature::ALL {
        let count = swarm(2_000).filter(|config| config.has(feature)).count();
        assert!((100..1_500).contains(&count), "{count} of 2,000 runs have {feature:?}");
    }
}

#[test]
fn swarm_stays_at_every_level_and_upgrades_from_every_level() {
    let newest = Levels::SUPPORTED.newest;
    let drawn = BTreeSet::from_iter(swarm(2_000).map(|config| (config.level, config.last_level())));
    let levels = (Level::OLDEST_SERVED.0..=newest.0).map(Level);
    assert_eq!(drawn, BTreeSet::from_iter(levels.flat_map(|level| [(level, level), (level, newest)])));
}

#[test]
fn swarm_draws_any_three_features_together() {
    let configs = Vec::from_iter(swarm(20_000));
    for first in Feature::ALL {
        for second in Feature::ALL {
            for third in Feature::ALL {
                let features = [first, second, third];
                let is_drawn = configs.iter().any(|config| features.iter().all(|it| config.has(*it)));
                // A compacted topic cannot be tiered.
                let is_impossible =
                    features.contains(&Feature::Tiers) && features.contains(&Feature::Compaction);
                assert!(is_drawn || is_impossible, "no run has {features:?}");
            }
        }
    }
}

#[test]
fn runs_of_swarm_reach_backups_tiers_filters_and_half_messages() {
    let mut missing = Vec::from_iter(markers::ALL.into_iter().filter(|name| name.contains("decisions:")));
    missing.extend(["archive: a restored topic was judged", "archive: a fetch read from the store"]);

    for config in swarm(2_000).filter(|config| config.has(Feature::Tiers) && config.has(Feature::Decisions)) {
        let outcome = run(&config, TranscriptDetail::HashOnly);
        assert_eq!(outcome.violation, None, "seed {}", config.seed);

        missing.retain(|name| outcome.markers[markers::index_of(name)] == 0);
        if missing.is_empty() {
            return;
        }
    }
    panic!("never: {missing:?}");
}

#[test]
fn runs_that_combine_features_have_no_violation() {
    let combinations: [&[Feature]; 2] =
        [&[Feature::Tiers, Feature::Decisions, Feature::Transactions], &[Feature::Queues, Feature::Healing]];
    for features in combinations {
        let configs = swarm(2_000).filter(|config| features.iter().all(|feature| config.has(*feature)));
        let shortest = configs.min_by_key(|config| config.safety_us).expect("swarm draws such a run");
        assert_eq!(run(&shortest, TranscriptDetail::HashOnly).violation, None, "seed {}", shortest.seed);
    }
}
