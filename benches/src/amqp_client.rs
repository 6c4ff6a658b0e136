//! As much of an AMQP client as the measurements need. It writes frames by hand, and reads only the ids of methods.

use crate::cluster::WAIT_LIMIT;
use anyhow::{Result, ensure};
use bytes::BufMut;
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

const METHOD_FRAME: u8 = 1;
const HEADER_FRAME: u8 = 2;
const BODY_FRAME: u8 = 3;
/// How much is read from the socket at once.
const READ_BYTES: usize = 256 << 10;
const FRAME_END: u8 = 0xce;
/// The field with which most methods begin.
const RESERVED: &[u8] = &[0, 0];
/// A byte of flags of which none is set.
const NO_FLAGS: &[u8] = &[0];
const DURABLE: &[u8] = &[2];
/// A value of a table that has no content.
pub const VOID: &[u8] = b"V";

/// The value `true` of a table.
pub const TRUE: &[u8] = b"t\x01";

/// A connection with channel 1 open.
pub struct Client {
    socket: BufReader<TcpStream>,
    /// How many messages the channel has got, which is the tag of the last one.
    delivered_count: usize,
    taken_count: usize,
    /// The highest tag that the broker has confirmed. A single queue confirms in order.
    confirmed_count: usize,
    /// The last frame after its size.
    payload: Vec<u8>,
}

impl Client {
    /// Logs in as `guest`.
    pub fn connect(address: SocketAddr) -> Result<Client> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(WAIT_LIMIT))?;
        let socket = BufReader::with_capacity(READ_BYTES, socket);
        let mut client =
            Client { socket, delivered_count: 0, taken_count: 0, confirmed_count: 0, payload: Vec::new() };
        client.send(b"AMQP\0\0\x09\x01")?;
        client.expect((10, 10))?;
        let login = [table([]), short("PLAIN"), long(b"\0guest\0guest"), short("en_US")].concat();
        client.send(&method(0, (10, 11), &login))?;
        client.expect((10, 30))?;
        client.send(&method(0, (10, 31), &[0, 1, 0, 2, 0, 0, 0, 0]))?; // one channel, frames of 128 KiB, no heartbeats
        client.send(&method(0, (10, 40), &[short("/").as_slice(), RESERVED].concat()))?;
        client.expect((10, 41))?;
        client.call((20, 10), &[&short("")])?;
        Ok(client)
    }

    /// Returns when all messages so far are stored.
    pub fn declare_queue(&mut self, name: &str, arguments: &[u8]) -> Result<()> {
        self.call((50, 10), &[RESERVED, &short(name), NO_FLAGS, arguments])
    }

    /// Declares a durable quorum queue.
    pub fn declare_quorum_queue(&mut self, name: &str) -> Result<()> {
        let arguments = table([("x-queue-type".to_owned(), text("quorum"))]);
        self.call((50, 10), &[RESERVED, &short(name), DURABLE, &arguments])
    }

    /// Asks for confirms.
    pub fn select_confirms(&mut self) -> Result<()> {
        self.call((85, 10), &[NO_FLAGS])
    }

    /// Waits until so many messages are confirmed.
    pub fn until_confirmed(&mut self, count: usize) -> Result<()> {
        while self.confirmed_count < count {
            let other = self.read_frame()?;
            ensure!(other.is_none(), "expected a confirm, got {}", other.unwrap_or_default().escape_ascii());
        }
        Ok(())
    }

    /// Declares an exchange of this type.
    pub fn declare_exchange(&mut self, name: &str, kind: &str) -> Result<()> {
        self.call((40, 10), &[RESERVED, &short(name), &short(kind), NO_FLAGS, &table([])])
    }

    /// Binds a queue to an exchange.
    pub fn bind(&mut self, queue: &str, exchange: &str, key: &str, arguments: &[u8]) -> Result<()> {
        self.call((50, 20), &[RESERVED, &short(queue), &short(exchange), &short(key), NO_FLAGS, arguments])
    }

    /// Sets the prefetch of the next consumers, or with `is_shared` that of all together.
    pub fn set_prefetch(&mut self, count: u16, is_shared: bool) -> Result<()> {
        self.call((60, 10), &[&[0; 4], &count.to_be_bytes(), &[is_shared.into()]])
    }

    /// Starts a consumer with manual acks.
    pub fn consume(&mut self, queue: &str, arguments: &[u8]) -> Result<()> {
        self.call((60, 20), &[RESERVED, &short(queue), &short(""), NO_FLAGS, arguments])
    }

    /// Waits until the channel has got so many messages since it was opened.
    pub fn until_delivered(&mut self, count: usize) -> Result<()> {
        while self.delivered_count < count {
            let other = self.read_frame()?;
            ensure!(other.is_none(), "expected a delivery, got {}", other.unwrap_or_default().escape_ascii());
        }
        Ok(())
    }

    /// Waits for so many further messages, and acknowledges them with one frame.
    pub fn take(&mut self, count: usize) -> Result<()> {
        self.taken_count += count;
        self.until_delivered(self.taken_count)?;
        self.send(&method(1, (60, 80), &[(self.taken_count as u64).to_be_bytes().as_slice(), &[1]].concat()))
    }

    /// Closes the channel, and opens it again.
    pub fn reopen(&mut self) -> Result<()> {
        self.call((20, 40), &[&200_u16.to_be_bytes(), &short(""), &[0; 4]])?;
        (self.delivered_count, self.taken_count) = (0, 0);
        self.call((20, 10), &[&short("")])
    }

    /// Writes frames to the socket.
    pub fn send(&mut self, frames: &[u8]) -> Result<()> {
        Ok(self.socket.get_mut().write_all(frames)?)
    }

    fn call(&mut self, (class, number): (u16, u16), fields: &[&[u8]]) -> Result<()> {
        self.send(&method(1, (class, number), &fields.concat()))?;
        self.expect((class, number + 1))
    }

    fn expect(&mut self, (class, number): (u16, u16)) -> Result<()> {
        let rest = loop {
            if let Some(rest) = self.read_frame()? {
                break rest;
            }
        };
        ensure!(
            rest.starts_with(&[class.to_be_bytes(), number.to_be_bytes()].concat()),
            "expected method {class}.{number}, got {}",
            rest.escape_ascii()
        );
        Ok(())
    }

    /// Returns a method's bytes. Deliveries and confirms are only counted.
    fn read_frame(&mut self) -> Result<Option<Vec<u8>>> {
        let mut front = [0; 7];
        self.socket.read_exact(&mut front)?;
        let [kind, _, _, size @ ..] = front;
        let size_bytes = u32::from_be_bytes(size) as usize + 1;
        if self.payload.len() < size_bytes {
            self.payload.resize(size_bytes, 0);
        }
        let payload = &mut self.payload[..size_bytes];
        self.socket.read_exact(payload)?;
        match (kind, &*payload) {
            (METHOD_FRAME, [0, 60, 0, 60, ..]) => self.delivered_count += 1,
            (METHOD_FRAME, [0, 60, 0, 80, tag @ .., _, FRAME_END]) => {
                self.confirmed_count = self.confirmed_count.max(u64::from_be_bytes(tag.try_into()?) as usize);
            }
            (METHOD_FRAME, method) => return Ok(Some(method.to_vec())),
            _ => {}
        }
        Ok(None)
    }
}

/// The frames of a persistent message, through the default exchange.
pub fn persistent_message(queue: &str, body: &[u8]) -> Vec<u8> {
    [message_with("", queue, 1 << 12, &[2], body.len()), frame(BODY_FRAME, 1, body)].concat()
}

/// The frames of a message without a body. It is mandatory, so without a route the next call fails.
pub fn message(exchange: &str, key: &str, headers: &[u8]) -> Vec<u8> {
    message_with(exchange, key, 1 << 13, headers, 0)
}

/// The same with a priority, and through the default exchange.
pub fn message_to(queue: &str, priority: u8) -> Vec<u8> {
    message_with("", queue, 1 << 11, &[priority], 0)
}

/// `flag` says which one of the properties the message has.
fn message_with(exchange: &str, key: &str, flag: u16, property: &[u8], body_bytes: usize) -> Vec<u8> {
    let publish = method(1, (60, 40), &[RESERVED, &short(exchange), &short(key), &[1]].concat());
    let mut header = Vec::new();
    header.put_u16(60);
    header.put_u16(0); // the weight
    header.put_u64(body_bytes as u64);
    header.put_u16(flag);
    header.put_slice(property);
    [publish, frame(HEADER_FRAME, 1, &header)].concat()
}

/// A table of values that are encoded already.
pub fn table(entries: impl IntoIterator<Item = (String, Vec<u8>)>) -> Vec<u8> {
    long(&Vec::from_iter(entries.into_iter().flat_map(|(name, value)| short(&name).into_iter().chain(value))))
}

/// A string as a value of a table.
pub fn text(text: &str) -> Vec<u8> {
    [vec![b'S'], long(text.as_bytes())].concat()
}

/// A number as a value of a table.
pub fn number(number: usize) -> Vec<u8> {
    [b"l".as_slice(), &(number as u64).to_be_bytes()].concat()
}

/// An array of values that are encoded already.
pub fn array(values: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    [vec![b'A'], long(&Vec::from_iter(values.flatten()))].concat()
}

fn short(text: &str) -> Vec<u8> {
    [vec![text.len() as u8], text.as_bytes().to_vec()].concat()
}

fn long(bytes: &[u8]) -> Vec<u8> {
    [(bytes.len() as u32).to_be_bytes().as_slice(), bytes].concat()
}

fn method(channel: u16, (class, number): (u16, u16), fields: &[u8]) -> Vec<u8> {
    let id = [class.to_be_bytes(), number.to_be_bytes()].concat();
    frame(METHOD_FRAME, channel, &[id.as_slice(), fields].concat())
}

fn frame(kind: u8, channel: u16, payload: &[u8]) -> Vec<u8> {
    [vec![kind], channel.to_be_bytes().to_vec(), long(payload), vec![FRAME_END]].concat()
}
