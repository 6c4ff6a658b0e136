//! A direct reply for an AMQP client of the receiver. The reply says whether the client's address exists.

use crate::forward::call::Request;
use crate::forward::windows::Window;
use crate::local::Local;
use mq_model::api::Error;
use mq_peer::wire::call;
use mq_types::Term;

impl Request for call::DirectReply {
    type Reply = bool;
    const IS_SERVED_IN_ORDER: bool = true;

    fn window(&self) -> Window {
        Window::DirectReply(prost::Message::encoded_len(self))
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.services().is_some_and(|services| services.deliver_reply(self)))
    }
}
