//! The examples below the help texts of the commands about backups.

pub(crate) const BACKUP: &str = "\
Examples:
  mqctl backup enable --every 5m --keep 7d
  mqctl backup create --name before-upgrade
  mqctl backup restore --topic orders --as orders-old --at @-1h";

pub(crate) const CREATE: &str = "\
Examples:
  mqctl backup create
  mqctl backup create --name before-upgrade
  mqctl backup delete before-upgrade

A backup has all that was acknowledged before the command, and uploads only what earlier ones lack.";

pub(crate) const ENABLE: &str = "\
Examples:
  mqctl backup enable --every 5m --keep 7d
  mqctl backup status
  mqctl backup disable";

pub(crate) const LIST: &str = "\
Examples:
  mqctl backup list
  mqctl backup list --store /mnt/backups
  mqctl backup list --store s3://bucket/mq -o json";

pub(crate) const VERIFY: &str = "\
Examples:
  mqctl backup verify
  mqctl backup verify before-upgrade --deep
  mqctl backup verify --store /mnt/backups --deep";

pub(crate) const RESTORE: &str = "\
Examples:
  mqctl backup restore --dry-run
  mqctl backup restore before-upgrade
  mqctl backup restore --topic orders --as orders-old --at @-1h

The cluster goes on by itself after any interruption. Clients see nothing before all is there.";

pub(crate) const CLAIM: &str = "\
Examples:
  mqctl store claim --dry-run
  mqctl store claim
  mqctl store claim --yes -o json

Stop the other cluster for good first. What only that one has uploaded is deleted, its backups too.";
