//! The path that all unary calls share, in the generated clients and servers.
//!
//! tonic's code for a call is generic over its two messages, so it would be compiled again for each of some ninety calls,
//! in every program. Here messages pass through tonic in boxes of one type. That takes a few small allocations for each
//! call. Streams keep their own types.

use std::any::Any;

use prost::{Message, Name};
use tonic::client::GrpcService;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::{self, uri::PathAndQuery};
use tonic::codegen::{Body, BoxFuture, StdError};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

use crate::codec::BoundedCodec;

/// The first size of a call's two buffers, in bytes. They grow to the size of their message in one step. With tonic's 8 KiB,
/// the buffers of a few hundred small calls would fill the processor's cache.
const BUFFER_BYTES: usize = 256;
/// From this size on, encoded messages are handed to the transport at once, in bytes. It is tonic's default.
const YIELD_BYTES: usize = 32 << 10;

/// A message of any type.
pub(crate) struct Boxed(Box<dyn Any + Send + Sync>);

impl Boxed {
    fn new<M: Message + 'static>(message: M) -> Boxed {
        Boxed(Box::new(message))
    }

    fn open<M: 'static>(self) -> M {
        *self.0.downcast().expect("a call and its codec have the same types of messages")
    }
}

/// The [`BoundedCodec`] of one call, for messages in boxes.
#[derive(Clone, Copy)]
pub(crate) struct BoxedCodec {
    encode: fn(Boxed, &mut EncodeBuf<'_>) -> Result<(), Status>,
    decode: fn(&mut DecodeBuf<'_>) -> Result<Option<Boxed>, Status>,
}

impl BoxedCodec {
    fn new<Sent: Message + 'static, Received: Message + Name + Default + 'static>() -> BoxedCodec {
        BoxedCodec {
            encode: |message, buffer| {
                BoundedCodec::<Sent, Received>::default().encoder().encode(message.open(), buffer)
            },
            decode: |buffer| {
                Ok(BoundedCodec::<Sent, Received>::default().decoder().decode(buffer)?.map(Boxed::new))
            },
        }
    }
}

impl Codec for BoxedCodec {
    type Encode = Boxed;
    type Decode = Boxed;
    type Encoder = BoxedCodec;
    type Decoder = BoxedCodec;

    fn encoder(&mut self) -> BoxedCodec {
        *self
    }

    fn decoder(&mut self) -> BoxedCodec {
        *self
    }
}

impl Encoder for BoxedCodec {
    type Item = Boxed;
    type Error = Status;

    fn encode(&mut self, message: Boxed, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (self.encode)(message, buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }
}

impl Decoder for BoxedCodec {
    type Item = Boxed;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Boxed>, Status> {
        (self.decode)(buffer)
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }
}

type Answer = BoxFuture<Response<Boxed>, Status>;

/// The method of a server that answers one call, for messages in boxes.
pub(crate) struct BoxedMethod(Box<dyn FnMut(Request<Boxed>) -> Answer + Send>);

impl UnaryService<Boxed> for BoxedMethod {
    type Response = Boxed;
    type Future = Answer;

    fn call(&mut self, request: Request<Boxed>) -> Answer {
        (self.0)(request)
    }
}

/// Wraps the method of a server, and returns it with its codec.
pub(crate) fn box_method<Req, Res, Method>(mut method: Method) -> (BoxedMethod, BoxedCodec)
where
    Req: Message + Name + Default + 'static,
    Res: Message + 'static,
    Method: UnaryService<Req, Response = Res, Future = BoxFuture<Response<Res>, Status>> + Send + 'static,
{
    let boxed = move |request: Request<Boxed>| -> Answer {
        let answer = method.call(request.map(Boxed::open));
        Box::pin(async move { Ok(answer.await?.map(Boxed::new)) })
    };
    (BoxedMethod(Box::new(boxed)), BoxedCodec::new::<Res, Req>())
}

/// Answers a call. Never inlined, or each call would get its own copy again.
#[inline(never)]
pub(crate) fn serve<B>(
    mut grpc: tonic::server::Grpc<BoxedCodec>,
    method: BoxedMethod,
    request: http::Request<B>,
) -> BoxFuture<http::Response<tonic::body::Body>, std::convert::Infallible>
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send,
{
    Box::pin(async move { Ok(grpc.unary(method, request).await) })
}

/// Makes a call.
pub(crate) async fn call<Channel, Req, Res>(
    grpc: &mut tonic::client::Grpc<Channel>,
    request: Request<Req>,
    path: PathAndQuery,
) -> Result<Response<Res>, Status>
where
    Channel: GrpcService<tonic::body::Body>,
    Channel::ResponseBody: Body + Send + 'static,
    <Channel::ResponseBody as Body>::Error: Into<StdError>,
    Req: Message + 'static,
    Res: Message + Name + Default + 'static,
{
    let response = grpc.unary(request.map(Boxed::new), path, BoxedCodec::new::<Req, Res>()).await?;
    Ok(response.map(Boxed::open))
}
