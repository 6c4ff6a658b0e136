//! A process's part in the archive, as in `mq-node`: it looks for the archive, uploads, reads history, and runs the keeper
//! while it leads the controller.

use super::calls::LeaderCall;
use super::store::{FOREIGN_CLAIM, LOGS, Operation};
use super::tasks::{self, Caller, Host, HostState, Order, Tasks, Wake};
use crate::broker::{Broker, ExitReason};
use crate::context::SimContext;
use crate::event_queue::{CallId, Event};
use crate::fetch::PendingRead;
use crate::random::Random;
use crate::sometimes;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use mq_archive::{
    Archive, ArchiveError, Cluster, Keeper, PackOrder, Packer, RemoteReader, Source, Status, Transferrer,
};
use mq_engine::Input;
use mq_log::{ReadBatches, ReadError};
use mq_model::Now;
use mq_model::api::{self, Error, Isolation};
use mq_model::archive::{ArchiveView, Inspection, Reply, Transfer, Upload};
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

const LOOK_MS: u64 = 700;
/// The longest that an upload waits before it reads the log, and its pause after a failure.
const UPLOAD_WAIT_MS_MAX: u64 = 200;

pub(crate) struct Shell {
    host: Arc<Host>,
    archive: Archive,
    pub(super) observed: Archive,
    remote: Rc<RemoteReader>,
    packer: Rc<Packer>,
    tasks: Tasks<Done>,
    /// Empty unless the process leads the controller.
    keeper: Tasks<()>,
    calls: BTreeMap<CallId, oneshot::Sender<api::Outcome>>,
    calls_count: u64,
    sees_archive: bool,
    has_seen_clone: bool,
}

enum Done {
    Looked { is_seen: bool },
    Waited(Box<Upload>),
    Served(Caller, Box<api::Outcome>),
    Reported(QuorumId, Box<Input>),
    Read(Box<PendingRead>, Result<ReadBatches, Error>),
}

impl Shell {
    pub(crate) fn new(seed: u64, world: &super::ArchiveWorld) -> Shell {
        let host = Arc::new(Host(Mutex::new(HostState {
            image: Arc::default(),
            now: Now { monotonic_ms: 0, wall_ms: 0 },
            is_clock_believed: false,
            random: Random::new(seed, "keeper"),
            status: Status::default(),
            orders: Vec::new(),
        })));
        let shell = Shell {
            archive: Arc::clone(&host).archive(),
            observed: world.store.objects.observed(),
            host,
            remote: Rc::default(),
            packer: Rc::default(),
            tasks: Tasks::new(),
            keeper: Tasks::new(),
            calls: BTreeMap::new(),
            calls_count: 0,
            sees_archive: false,
            has_seen_clone: false,
        };
        shell.look_after(0);
        shell
    }

    pub(super) fn status(&self) -> Status {
        self.host.0.lock().status.clone()
    }

    fn spawn(&self, task: impl AsyncFnOnce(Arc<Host>, Archive) -> Done + 'static) {
        let (host, archive) = (Arc::clone(&self.host), self.archive.clone());
        self.tasks.push(Box::pin(async move { task(host, archive).await }));
    }

    fn look_after(&self, pause_ms: u64) {
        self.remote.sweep();
        self.spawn(async move |host, archive| {
            host.sleep(pause_ms).await;
            Done::Looked { is_seen: archive.check_identity().await.is_ok() }
        });
    }

    pub(crate) fn upload(&self, order: Box<Upload>) {
        if order.is_background {
            crate::sometimes!("archive: an outdated object was uploaded again");
        }
        self.spawn(async move |host, _| {
            host.sleep(if host.random().is_multiple_of(8) { host.random() % UPLOAD_WAIT_MS_MAX } else { 0 })
                .await;
            Done::Waited(order)
        });
    }

    pub(crate) fn inspect(&self, Inspection { quorum, objects }: Inspection) {
        self.spawn(async move |host, archive| {
            let inspected = archive.inspect(quorum, objects).await;
            if inspected.problem.is_some() {
                sometimes!("archive: an inspection failed");
                host.sleep(UPLOAD_WAIT_MS_MAX).await;
            }
            Done::Reported(quorum, Box::new(Input::Inspected { quorum, present: inspected.present }))
        });
    }

    pub(crate) fn read(&self, pending: PendingRead, view: ArchiveView) {
        let (remote, fetch) = (Rc::clone(&self.remote), pending.fetch);
        self.spawn(async move |_, archive| {
            let source = Source { archive: &archive, quorum: fetch.quorum, view: &view };
            let offsets = fetch.from..pending.view.high_watermark;
            let read = remote.read(source, offsets, fetch.bytes_max, Isolation::Uncommitted).await;
            let read = read.inspect(|_| sometimes!("archive: a fetch read from the store"));
            Done::Read(Box::new(pending), read.map_err(|failure| failure.error.of_read(fetch.from)))
        });
    }

    fn transfer(&self, quorum: QuorumId, transfer: Transfer, caller: Caller) {
        self.spawn(async move |host, own| {
            let source = Archive { id: transfer.archive_id.clone(), ..own.clone() };
            let submit = |request| host.call(request);
            let outcome =
                Transferrer { quorum, source: &source, own: Some(&own), submit: &submit }.run(transfer).await;
            Done::Served(
                caller,
                Box::new(outcome.map(|done| api::Reply::Archive(Reply::Transferred(Box::new(done))))),
            )
        });
    }

    /// Calls a leader for a judge, at the next tick of the process.
    pub(super) fn call(&self, request: api::Request) -> BoxFuture<'static, api::Outcome> {
        self.host.order(|reply| Order::Call(Box::new(request), reply))
    }

    pub(crate) fn wake(&mut self, wake: Wake) {
        match wake {
            Wake::Transfer(quorum, transfer, caller) => self.transfer(quorum, *transfer, caller),
            Wake::Timer(reply) => _ = reply.send(()),
            Wake::Call(call, outcome) => {
                if let Some(reply) = self.calls.remove(&call) {
                    _ = reply.send(outcome);
                }
            }
            Wake::Store(reply, outcome) => {
                let shows_clone = outcome.iter().flat_map(|it| &it.listed).any(|it| it.key == FOREIGN_CLAIM);
                self.has_seen_clone |= reply.send(outcome).is_ok() && shows_clone;
            }
        }
    }

    fn keep(&mut self, is_leading: bool, collect_interval_ms: u64) {
        if !is_leading {
            self.keeper.clear();
            self.host.0.lock().status = Status::default();
        } else if self.keeper.is_empty() {
            let (cluster, store) = (Arc::clone(&self.host), Some(Arc::clone(&self.archive.store)));
            let keeper = Keeper {
                cluster,
                restore_store: store.clone(),
                notice_store: store.clone(),
                store,
                collect_interval_ms,
            };
            self.keeper.push(Box::pin(async move { keeper.run().await }));
        }
        tasks::run(&mut self.keeper);
    }
}

impl Broker {
    pub(crate) fn shell(&mut self) -> &mut Shell {
        self.process
            .as_mut()
            .and_then(|process| process.archive.as_mut())
            .expect("a process with an archive runs")
    }

    /// Runs the tasks of the process until all wait, and sends their orders on their way.
    pub(crate) fn run_tasks(&mut self, context: &mut SimContext) -> Result<(), ExitReason> {
        let Some((process, options)) = self.process.as_ref().zip(self.config.archive) else { return Ok(()) };
        let is_leading = process.views.get(&QuorumId::CONTROLLER).is_some_and(|view| view.serving);
        let is_believed = self.clock_note.is_none_or(|note| note.is_believed()) && !process.is_clock_skewed;
        let seen = (Arc::clone(&process.image), self.clock.read(context.now_us()), is_believed);
        let mut host = self.shell().host.0.lock();
        (host.image, host.now, host.is_clock_believed) = seen;
        drop(host);
        self.shell().keep(is_leading, options.collect_interval_ms);
        while let ended = tasks::run(&mut self.shell().tasks)
            && !ended.is_empty()
        {
            ended.into_iter().try_for_each(|done| self.finish_task(done, context))?;
        }
        let orders = std::mem::take(&mut self.shell().host.0.lock().orders);
        orders.into_iter().try_for_each(|order| self.send_order(order, context))
    }

    fn finish_task(&mut self, done: Done, context: &mut SimContext) -> Result<(), ExitReason> {
        match done {
            Done::Looked { is_seen } => {
                self.shell().look_after(LOOK_MS);
                if std::mem::replace(&mut self.shell().sees_archive, is_seen) != is_seen {
                    self.deliver_to_all(|| Input::ArchiveSeen { is_seen }, context);
                }
            }
            Done::Served((broker, incarnation, call), outcome) => {
                let wake = Box::new(Wake::Call(call, *outcome));
                context.schedule_after(
                    self.config.network.delay_us_max,
                    Event::Wake { broker, incarnation, wake },
                );
            }
            Done::Waited(order) => self.begin_upload(&order, context)?,
            Done::Reported(quorum, input) => self.deliver_to_quorum(quorum, *input, context),
            Done::Read(pending, read) => pending.finish(read, context),
        }
        Ok(())
    }

    fn begin_upload(&mut self, order: &Upload, context: &mut SimContext) -> Result<(), ExitReason> {
        let Upload { quorum, replica, name, packed_for_backup, .. } = *order;
        let reader =
            self.process.as_ref().and_then(|it| it.readers.get(&quorum)).filter(|it| it.replica() == replica);
        let built = reader.ok_or(ReadError::Deleted).and_then(|reader| mq_archive::build(reader, order));
        if let Err(ReadError::Corrupt(place)) = &built {
            self.report_corruption((quorum, replica), place, context)?;
        }
        let built =
            built.unwrap_or_else(|error| Err(ArchiveError::LogUnreadable { cause: error.to_string() }));
        let packer = Rc::clone(&self.shell().packer);
        self.shell().spawn(async move |host, archive| {
            let upload = async {
                let Some(backup) = packed_for_backup else { return archive.upload(quorum, built?, 0).await };
                let order = PackOrder { archive: &archive, quorum, backup, token: host.random() };
                packer.upload(order, built?, |ms| host.sleep(ms)).await
            };
            let outcome = upload.await.map_err(|error| error.to_string());
            if outcome.as_ref().is_ok_and(|object| object.pack.is_some()) {
                sometimes!("archive: an object was uploaded in a pack");
            }
            if outcome.is_err() {
                host.sleep(UPLOAD_WAIT_MS_MAX).await;
            }
            Done::Reported(quorum, Box::new(Input::Uploaded { quorum, name, outcome }))
        });
        Ok(())
    }

    fn send_order(&mut self, order: Order, context: &mut SimContext) -> Result<(), ExitReason> {
        let (broker, incarnation, shell) = (self.index, self.incarnation, self.shell());
        let wake = |wake| Event::Wake { broker, incarnation, wake: Box::new(wake) };
        let world = context.archive();
        let (delay_us, event) = match order {
            Order::SleepMs(ms, reply) => (ms * 1_000, wake(Wake::Timer(reply))),
            Order::Store(call) => {
                if let Operation::Delete(key) = &call.operation
                    && key.starts_with(LOGS)
                {
                    sometimes!("archive: the collector deleted an object");
                    if shell.has_seen_clone && !world.store.is_healed {
                        return Err(ExitReason::Violation(format!("A8: {key} is deleted beside a clone")));
                    }
                }
                (world.store.delay_us(), Event::StoreCall { broker, incarnation, call: Box::new(call) })
            }
            Order::Call(request, reply) => {
                shell.calls_count += 1;
                let (id, delay_us) = (CallId(shell.calls_count), world.call_delay_us());
                shell.calls.insert(id, reply);
                let timeout = Err(Error::OutcomeUnknown { why: "there was no answer in time" });
                context.schedule_after(LeaderCall::timeout_us(&request), wake(Wake::Call(id, timeout)));
                (
                    delay_us,
                    Event::LeaderCall { broker, incarnation, call: Box::new(LeaderCall::new(id, *request)) },
                )
            }
        };
        context.schedule_after(delay_us, event);
        Ok(())
    }
}
