//! What the protocols on gRPC share: deadlines, and bodies that hold to the budgets of memory.

mod deadline;
mod request_body;
mod response_body;

pub use deadline::time_left;
pub use request_body::meter;
pub use response_body::bind;
