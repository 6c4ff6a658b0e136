//! What brokers send to each other, as pure code that both shells use.
