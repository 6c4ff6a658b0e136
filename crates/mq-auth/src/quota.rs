//! Quotas: what each user has used of this broker, and how long it must pause for that.
//!
//! A user may be one second ahead of its rate. Whatever it uses is charged in full, also beyond that; the next use then
//! waits until the debt is paid. So no request is too large for a quota, and none is refused.

use crate::authority::Authority;
use crate::session::Session;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How far a user may be ahead of its rate.
const BURST: Duration = Duration::from_secs(1);
/// The longest sleep before the quota is looked up again. It may have been raised.
const SLEEP_MAX: Duration = Duration::from_millis(250);
/// How often users who owe nothing are forgotten.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meter {
    /// Bytes of records that are produced.
    BytesIn,
    /// Bytes of records that are read.
    BytesOut,
    /// Requests.
    Requests,
    /// New connections.
    Connections,
}

/// The usage of all users with a quota.
#[derive(Default)]
pub(crate) struct Usages(Mutex<ByUser>);

#[derive(Default)]
struct ByUser {
    usages: HashMap<String, Arc<[Usage; 4]>>,
    swept_at: Option<Instant>,
}

/// One user's use of one meter.
#[derive(Default)]
struct Usage {
    debt: Mutex<Option<Debt>>,
    /// Lets those who wait go on in the order in which they came.
    queue: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy)]
struct Debt {
    amount: f64,
    per_second: f64,
    since: Instant,
}

impl Usage {
    /// Pays off what the time since the last call has earned, adds `amount`, and returns the pause that is due.
    fn add(&self, amount: f64, per_second: f64) -> Duration {
        let (mut debt, now) = (self.debt.lock(), Instant::now());
        let amount = (debt.map_or(0.0, |debt| debt.left_at(now)) + amount).max(0.0);
        *debt = Some(Debt { amount, per_second, since: now });
        Duration::try_from_secs_f64(amount / per_second).unwrap_or(Duration::MAX).saturating_sub(BURST)
    }

    fn is_paid(&self) -> bool {
        self.debt.lock().is_none_or(|debt| debt.left_at(Instant::now()) == 0.0)
    }
}

impl Debt {
    fn left_at(self, now: Instant) -> f64 {
        (self.amount - (now - self.since).as_secs_f64() * self.per_second).max(0.0)
    }
}

impl Usages {
    fn of(&self, user: &str) -> Arc<[Usage; 4]> {
        let ByUser { usages, swept_at } = &mut *self.0.lock();
        if let Some(usage) = usages.get(user) {
            return Arc::clone(usage);
        }
        if swept_at.is_none_or(|at| at.elapsed() > SWEEP_INTERVAL) {
            usages.retain(|_, usage| Arc::strong_count(usage) > 1 || !usage.iter().all(Usage::is_paid));
            *swept_at = Some(Instant::now());
        }
        Arc::clone(usages.entry(user.to_owned()).or_default())
    }
}

impl Authority {
    /// Counts what a client has used. Returns how long it should pause now. Only the broker calls this (`clippy.toml`).
    pub fn charge(&self, session: &Session, meter: Meter, amount: usize) -> Duration {
        self.add_usage(session, meter, amount as f64)
    }

    /// Takes back a charge for something that the client did not get. Only the broker calls this (`clippy.toml`).
    pub fn refund(&self, session: &Session, meter: Meter, amount: usize) {
        self.add_usage(session, meter, -(amount as f64));
    }

    /// How long the client should pause now.
    pub fn quota_pause(&self, session: &Session, meter: Meter) -> Duration {
        self.add_usage(session, meter, 0.0)
    }

    fn add_usage(&self, session: &Session, meter: Meter, amount: f64) -> Duration {
        let Some(per_second) = self.rate(session, meter) else { return Duration::ZERO };
        self.usages.of(session.user())[meter as usize].add(amount, per_second)
    }

    /// Waits until the client's user is within its quota. The future can be dropped at any time.
    pub async fn wait_for_quota(&self, session: &Session, meter: Meter) {
        if self.rate(session, meter).is_none() {
            return;
        }
        let usages = self.usages.of(session.user());
        // Boxed, so that the futures of calls without a quota are small.
        Box::pin(async {
            let _turn = usages[meter as usize].queue.lock().await;
            while let pause = self.quota_pause(session, meter)
                && !pause.is_zero()
            {
                tokio::time::sleep(pause.min(SLEEP_MAX)).await;
            }
        })
        .await;
    }

    /// Charges a login as a new connection of its user, after waiting until the quota allows one.
    pub async fn charge_connection(&self, session: &Session) {
        self.wait_for_quota(session, Meter::Connections).await;
        self.add_usage(session, Meter::Connections, 1.0);
    }

    /// Waits until what the client's user has used so far is paid for. A new connection begins with this where a request is
    /// carried out before its pause, or a client could skip each pause by reconnecting. Later use does not prolong the
    /// wait, so busy connections of the user cannot keep a new one waiting for ever.
    pub async fn wait_for_earlier_use(&self, session: &Session, meter: Meter) {
        let (began, due) = (Instant::now(), self.quota_pause(session, meter));
        while let pause = due.saturating_sub(began.elapsed()).min(self.quota_pause(session, meter))
            && !pause.is_zero()
        {
            tokio::time::sleep(pause.min(SLEEP_MAX)).await;
        }
    }

    /// `None`: there is no limit.
    fn rate(&self, session: &Session, meter: Meter) -> Option<f64> {
        let user = &session.login()?.user;
        let quota = self.policy.load().quota_of(user)?;
        let per_second = match meter {
            Meter::BytesIn => quota.bytes_in_per_second,
            Meter::BytesOut => quota.bytes_out_per_second,
            Meter::Requests => quota.requests_per_second,
            Meter::Connections => quota.connections_per_second,
        };
        (per_second > 0).then_some(per_second as f64)
    }
}
