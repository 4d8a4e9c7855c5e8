//! The side of the clients: their sockets, their requests as bytes, and the replies in order.

pub mod inbox;
pub mod io;
pub mod listen;

#[doc(hidden)]
pub use crate::data::{
    net::{buffer, outgoing, socket, stream, unsafe_io},
    session::{self, buffer_pool, ring},
};
