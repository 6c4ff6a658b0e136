//! Sending over a link that is much slower than the program.

use super::let_pass;
use crate::program::Program;
use crate::scene::Scene;
use mq_tests::cluster::Cluster;
use mq_tests::process::{free_address, scratch};
use mq_tests::secured::{mqctl, stdout};
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// The link carries this much in each [`TICK`], which is 200 kB/s.
const TICK_BYTES: usize = 4_000;
const TICK: Duration = Duration::from_millis(20);

/// The link needs longer for all records than any request may take. So if each partition had its own share in flight, all
/// requests would miss their deadlines together.
pub(crate) fn slow_link(scene: &mut Scene) {
    const COUNT: usize = 720;
    const VALUE_BYTES: usize = 10_000;

    // The broker advertises the link, so that no library can bypass it.
    let link = free_address();
    let dir = scratch();
    let mut cluster = Cluster::of(dir.path(), 1);
    cluster.set("MQ__GRPC__ADVERTISE", &link.to_string());
    let carried_bytes = start_link(link, cluster.hosts[0].grpc);
    cluster.start_all();
    stdout(&mqctl(&format!("{} topic create {} --partitions 24", cluster.local_option(0), scene.topic)));

    let mut command = scene.command("send", &[]);
    command.env("MQ_BROKERS", link.to_string()).env("DELIVERY_TIMEOUT_MS", "120000");
    let mut sender = Program::start(command);
    for number in 0..COUNT {
        sender.write_line(&format!("k{number} {number:0VALUE_BYTES$}"));
    }
    let printed = sender.finish();
    let failed_count = printed.iter().filter(|line| !line.starts_with("stored")).count();
    assert_eq!((printed.len(), failed_count), (COUNT, 0));

    let line = format!("{} consume {} -o start:end -f %k,", cluster.local_option(0), scene.topic);
    assert_eq!(stdout(&mqctl(&line)).matches(',').count(), COUNT);
    let carried_bytes = *carried_bytes.lock().expect("no thread has panicked");
    assert!(carried_bytes >= COUNT * VALUE_BYTES, "the link has carried only {carried_bytes} bytes");
}

/// Relays connections for the rest of the process. Returns the count of the bytes that were sent to the broker.
fn start_link(address: SocketAddr, broker: SocketAddr) -> Arc<Mutex<usize>> {
    let listener = TcpListener::bind(address).expect("the address is free");
    let carried_bytes = Arc::new(Mutex::new(0));
    let shared = Arc::clone(&carried_bytes);
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let shared = Arc::clone(&shared);
            thread::spawn(move || relay(&client, broker, &shared));
        }
    });
    carried_bytes
}

fn relay(mut client: &TcpStream, broker: SocketAddr, carried_bytes: &Mutex<usize>) -> io::Result<()> {
    let mut server = &TcpStream::connect(broker)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;

    thread::scope(|scope| {
        scope.spawn(move || {
            let _ = io::copy(&mut server, &mut client);
            client.shutdown(Shutdown::Both)
        });

        let mut chunk = [0; TICK_BYTES];
        while let Ok(size_bytes @ 1..) = client.read(&mut chunk) {
            // The connections share the link, so the lock is held while the chunk is under way.
            let mut carried_bytes = carried_bytes.lock().expect("no thread has panicked");
            let_pass(TICK.mul_f64(size_bytes as f64 / TICK_BYTES as f64));
            *carried_bytes += size_bytes;
            drop(carried_bytes);

            if server.write_all(&chunk[..size_bytes]).is_err() {
                break;
            }
        }
        server.shutdown(Shutdown::Both)
    })
}
