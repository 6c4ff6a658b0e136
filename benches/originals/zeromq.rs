//! PUSH to PULL through a topic, beside `mqctl bench queue`. The sockets send prepared frames, and count what they get.

use crate::pair::mqctl_bench;
use crate::turns::{Records, Round, by_turns, cpu_times, rates};
use anyhow::{Result, anyhow, ensure};
use bytes::BytesMut;
use mq_benches::bench::Run;
use mq_benches::cluster::Cluster;
use mq_benches::report::Entry;
use mq_zmtp::frames::{Decoder, Traffic, put_command, put_message};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// How many messages share a write, as in libzmq's buffer of 8 KiB.
const STEP_COUNT: usize = 8;

pub(crate) fn measure(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let (address, records) =
        (cluster.brokers[0].restart_listening("--zeromq-listen", "=sockets")?, Records::new(run, 400_000));
    cluster.create_topic("native", 1)?;
    let (push, pull) = (connect(address, b"PUSH")?, connect(address, b"PULL")?);
    let by_sockets = || Round::of(&cluster.process_ids(), records, || pipelined(&push, &pull, records));
    let [sockets, native] =
        by_turns(run, cluster.dir.path(), [&by_sockets, &|| mqctl_bench(cluster, "queue native", records)])?;
    entry.rows.extend(rates(("PUSH to PULL", &sockets), ("mqctl bench queue", &native), Some(0.4)));
    entry.rows.extend(cpu_times(("PUSH to PULL", &sockets), ("mqctl bench queue", &native), None));
    Ok(())
}

fn connect(address: SocketAddr, kind: &[u8; 4]) -> Result<TcpStream> {
    let (mut socket, mut handshake) =
        (TcpStream::connect(address)?, BytesMut::from(&b"\xff\0\0\0\0\0\0\0\x01\x7f\x03\x01NULL"[..]));
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(Duration::from_secs(60)))?;
    socket.set_write_timeout(Some(Duration::from_secs(60)))?;
    handshake.resize(64, 0);
    put_command(&mut handshake, b"READY", &[&b"\x0bSocket-Type\0\0\0\x04"[..], kind].concat());
    socket.write_all(&handshake)?;
    socket.read_exact(&mut handshake)?; // the broker's is as long
    if kind == b"PULL" {
        take(&socket, 0)?;
    }
    Ok(socket)
}

/// Returns the messages a second.
fn pipelined(mut push: &TcpStream, pull: &TcpStream, records: Records) -> Result<f64> {
    let (mut message, body) = (BytesMut::new(), Vec::from_iter(rand::random_iter().take(records.size_bytes)));
    put_message(&mut message, [&body[..]]);
    let (step, began) = (message.repeat(STEP_COUNT), Instant::now());
    std::thread::scope(|scope| {
        let taking = scope.spawn(|| take(pull, records.count));
        (0..records.count / STEP_COUNT).try_for_each(|_| push.write_all(&step))?;
        taking.join().map_err(|_| anyhow!("the worker has panicked"))?
    })?;
    Ok(records.count as f64 / began.elapsed().as_secs_f64())
}

/// Answers PINGs, up to the one after so many messages.
fn take(mut pull: &TcpStream, count: usize) -> Result<()> {
    let (mut decoder, mut input, mut piece, mut taken_count) =
        (Decoder::default(), BytesMut::new(), vec![0; 64 << 10], 0);
    loop {
        match decoder.decode(&mut input, usize::MAX)? {
            Some(Traffic::Message(_)) => taken_count += 1,
            Some(Traffic::Command(_, ping)) => {
                let mut pong = BytesMut::new();
                put_command(&mut pong, b"PONG", &ping[2..]);
                pull.write_all(&pong)?;
                if taken_count == count {
                    return Ok(());
                }
            }
            None => {
                let size_bytes = pull.read(&mut piece)?;
                ensure!(size_bytes > 0, "the broker has closed the connection");
                input.extend_from_slice(&piece[..size_bytes]);
            }
        }
    }
}
