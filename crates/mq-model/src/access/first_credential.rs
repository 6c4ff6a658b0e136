//! The first credential of a cluster turns enforcement on.
//!
//! Every stored credential needs an administrator, so the first one is always a user. Applying a plain `CreateUser` or
//! `PutUser` to a cluster without users selects observe mode, and must keep doing so, because old logs are replayed and
//! older brokers apply new entries. A first user is therefore requested with `initial_mode`, which all versions honour.
//!
//! An OIDC issuer is part of a broker's configuration, and is not stored. A broker that has one enforces until the first
//! user gives the cluster a mode of its own.

use super::{ADMIN_ROLE, Access, Change, CreateUser, Mode};
use crate::Feature;
use crate::api::{Error, invalid};
use mq_types::Level;

/// From this level, a cluster with a credential serves anonymous clients only if its operator has chosen that.
pub const CHOSEN_MODE: Feature = Feature { name: "enforcement by an OIDC issuer", level: Level::SIXTEENTH };

impl Change {
    /// Whether the change creates a first user, and says which mode the cluster begins with.
    pub fn has_initial_mode(&self) -> bool {
        matches!(self, Change::CreateUser(create) if create.initial_mode.is_some())
    }

    /// The request that must precede or replace this change, if the change would create the first user of `access`.
    pub fn first_user_in(&self, access: &Access) -> Option<CreateUser> {
        if !access.users.is_empty() {
            return None;
        }
        let mut first = match self {
            Change::CreateUser(create) => CreateUser::clone(create),
            Change::PutUser(put) => CreateUser {
                name: put.name.clone(),
                password: put.password.clone(),
                roles: Vec::from_iter(put.is_administrator().then(|| ADMIN_ROLE.to_owned())),
                decoy_seed: put.decoy_seed.clone(),
                initial_mode: None,
            },
            _ => return None,
        };
        first.initial_mode.get_or_insert(Mode::Enforce.into());
        Some(first)
    }
}

/// Checks that the operator has chosen the mode that the cluster will have at the level of [`CHOSEN_MODE`]. Earlier
/// levels cannot store a choice, so the request that raises the level states it as `confirmed`.
///
/// # Errors
/// The mode may never have been chosen, or is not the confirmed one.
pub fn check_mode_is_chosen(access: &Access, has_issuer: bool, confirmed: Option<Mode>) -> Result<(), Error> {
    let has_only_issuer = has_issuer && access.users.is_empty();
    let mode = if has_only_issuer { Mode::Enforce } else { access.mode() };
    let problem = match confirmed {
            Some(confirmed) if confirmed == mode => return Ok(()),
            _ if has_only_issuer => {
                "oidc.issuer is set, so level 16 refuses anonymous clients; accept that with `mqctl cluster raise-level \
                 --auth-mode enforce`, or first run `mqctl --local DATA_DIR user create admin --role admin --auth-mode \
                 observe`"
                    .to_owned()
            }
            Some(confirmed) => {
                format!("the cluster's mode is {mode}, not {confirmed}; first run `mqctl auth {confirmed}`")
            }
            None if mode == Mode::Observe => {
                "the cluster is in observe mode, where anonymous clients have full access, and earlier versions entered \
                 that mode without being asked; choose a mode: run `mqctl auth enforce` or `mqctl auth open` first, or \
                 keep observing with `mqctl cluster raise-level --auth-mode observe`"
                    .to_owned()
            }
            None => return Ok(()),
        };
    Err(invalid("auth_mode", problem))
}
