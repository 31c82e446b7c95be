//! Tests of name resolution with real sockets.

mod dns_listen;
mod names;
mod rescue;
mod resolvers;
