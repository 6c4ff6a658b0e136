//! A TCP proxy that flips a bit on request, as a bad network card does: the checksums of TCP are right afterwards.

use mq_tests::process::free_address;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

const CHUNK_BYTES_MAX: usize = 64 << 10;

pub(crate) struct Proxy {
    runtime: Runtime,
    damage: Arc<Damage>,
}

#[derive(Default)]
struct Damage {
    /// The next chunk of at least this size is damaged.
    chunk_bytes_min: Mutex<Option<usize>>,
    closed: AtomicUsize,
}

impl Proxy {
    pub(crate) fn new() -> Proxy {
        Proxy { runtime: Runtime::new().expect("a runtime starts"), damage: Arc::default() }
    }

    /// Returns a new address, whose connections are passed on to `target`.
    pub(crate) fn listen_for(&self, target: SocketAddr) -> SocketAddr {
        let (address, damage) = (free_address(), self.damage.clone());
        let listener = self.runtime.block_on(TcpListener::bind(address)).expect("the address is free");
        self.runtime.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(damage.clone().relay(client, target));
            }
        });
        address
    }

    /// Flips a random bit in the next chunk of at least this size, on whichever connection it comes.
    pub(crate) fn flip_a_bit(&self, chunk_bytes_min: usize) {
        *self.damage.chunk_bytes_min.lock().expect("nobody panicked") = Some(chunk_bytes_min);
    }

    /// The number of connections that a broker has closed after a bit was flipped in them.
    pub(crate) fn damaged_and_closed(&self) -> usize {
        self.damage.closed.load(Ordering::Relaxed)
    }
}

impl Damage {
    async fn relay(self: Arc<Self>, mut client: TcpStream, target: SocketAddr) -> io::Result<()> {
        let mut server = TcpStream::connect(target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
        let (mut damaged_forth, mut damaged_back) = (false, false);
        let ended = tokio::select! {
            ended = self.copy(from_client, to_server, &mut damaged_forth) => ended,
            ended = self.copy(from_server, to_client, &mut damaged_back) => ended,
        };
        self.closed.fetch_add(usize::from(damaged_forth || damaged_back), Ordering::Relaxed);
        ended
    }

    async fn copy(
        &self,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
        is_damaged: &mut bool,
    ) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK_BYTES_MAX];
        while let size @ 1.. = from.read(&mut chunk).await? {
            // The zeros that pad a ping must not pass for records.
            let filled_bytes = chunk[..size].iter().filter(|byte| **byte != 0).count();
            if self
                .chunk_bytes_min
                .lock()
                .expect("nobody panicked")
                .take_if(|min| filled_bytes >= *min)
                .is_some()
            {
                chunk[rand::random_range(0..size)] ^= 1 << rand::random_range(0..8);
                *is_damaged = true;
            }
            to.write_all(&chunk[..size]).await?;
        }
        Ok(())
    }
}
