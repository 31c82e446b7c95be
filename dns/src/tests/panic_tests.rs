//! Tests that the DNS server survives a panic in a query.

use std::net::IpAddr;
use std::sync::Arc;

use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::fixture::query;
use crate::tests::serving_tests::{LIMIT, honest, local, start, upstream};
use crate::wire::message::A;

#[tokio::test]
async fn a_panic_in_a_query_loses_only_that_query() {
    let server = start(vec![upstream(honest).await]);
    let (sender, mut calls) = mpsc::unbounded_channel();
    let observer = move |_: &[String], _: &[IpAddr], _: u32| {
        sender.send(()).unwrap();
        panic!("a bug");
    };
    server.change(|view| view.observe(Arc::new(observer)));
    // All queries of one socket reach the same thread.
    let client = UdpSocket::bind(local(0)).await.unwrap();
    client.connect(server.addresses()[0]).await.unwrap();
    // The first query panics in its own task. The second is answered from the cache, and panics on the thread.
    for _ in 0..2 {
        client.send(&query("example.com", A)).await.unwrap();
        timeout(LIMIT, calls.recv()).await.unwrap().unwrap();
    }

    client.send(&query("web.shop", A)).await.unwrap();
    let mut response = [0; 512];
    timeout(LIMIT, client.recv(&mut response)).await.unwrap().unwrap();
    assert_eq!(response[7], 3, "the number of records");
    assert!(!server.has_stopped());
}
