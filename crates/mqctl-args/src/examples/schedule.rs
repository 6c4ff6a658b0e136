//! The examples below the help texts of the commands about recurring schedules.

pub(crate) const SCHEDULE: &str = "\
Examples:
  mqctl schedule set nightly-report reports sales --cron '0 2 * * *' --zone Europe/Berlin
  mqctl schedule list
  mqctl schedule run nightly-report";

pub(crate) const SET: &str = "\
Examples:
  mqctl schedule set nightly-report reports sales --cron '0 2 * * *' --zone Europe/Berlin
  mqctl schedule set refresh jobs prices --every 5m -k shop-7 -H type=refresh --skip-if-unfinished
  mqctl schedule set cleanup jobs expired --cron @daily --dry-run

The definition is replaced as a whole, and its records are then written with your permissions. An identical schedule \
keeps its ticks, and a paused one stays paused. To change the topic, delete the schedule first.";

pub(crate) const LIST: &str = "\
Examples:
  mqctl schedule list
  mqctl schedule list --topic reports -o wide
  mqctl schedule list -o json

Times are in UTC. PROBLEM says why a schedule cannot fire.";

pub(crate) const DESCRIBE: &str = "\
Examples:
  mqctl schedule describe nightly-report
  mqctl schedule describe nightly-report -o json
  mqctl schedule describe nightly-report --profile production

The record is shown only if you may read the topic, or have set the schedule.";

pub(crate) const PAUSE: &str = "\
Examples:
  mqctl schedule pause nightly-report
  mqctl schedule resume nightly-report
  mqctl schedule pause nightly-report -o json

The ticks that pass during a pause never fire.";

pub(crate) const RUN: &str = "\
Examples:
  mqctl schedule run nightly-report
  mqctl schedule run nightly-report -o json
  mqctl schedule run nightly-report --profile production

This also works while the schedule is paused, and does not move its next tick. Each call appends another record.";

pub(crate) const DELETE: &str = "\
Examples:
  mqctl schedule delete nightly-report --dry-run
  mqctl schedule delete nightly-report
  mqctl schedule delete nightly-report --yes -o json";
