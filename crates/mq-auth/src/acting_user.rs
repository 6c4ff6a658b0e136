//! Work that the broker does for a client that has gone: what is stored of the client, and the session for that work.

use crate::authority::Authority;
use crate::session::{Login, Principal, Proof, Session, Token};
use mq_model::image::ActingUser;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Weak};

impl Authority {
    /// What to store of a client. The roles of a stored user are not part of it: they are looked up for each check.
    pub fn acting_user(&self, session: &Session) -> ActingUser {
        let Some(login) = session.login() else { return ActingUser::default() };
        let mut user =
            ActingUser { name: login.user.clone(), ip: session.ip().to_string(), ..ActingUser::default() };
        if let Proof::Token(token) = &login.proof {
            let (policy, token) = (self.policy.load(), token.load());
            user.has_token = true;
            user.token_roles =
                token.roles.iter().filter(|role| policy.access.has_role(role)).cloned().collect();
        }
        user
    }
}

impl Session {
    /// A session with the present rights and the quota of this user. It outlasts the user's password, certificate or
    /// token, and ends when the user is deleted.
    pub fn acting_for(user: &ActingUser) -> Session {
        let token = || Token { key: Weak::new(), roles: user.token_roles.clone(), expires_at_ms: i64::MAX };
        let token = user.has_token.then(token).map(Arc::new);
        let login =
            Login { user: user.name.clone(), proof: Proof::Recorded { token, is_deleted: user.is_deleted } };
        let ip = user.ip.parse().unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        Session::anonymous((ip, 0).into(), "queues").with(Principal::User(Arc::new(login)))
    }
}
