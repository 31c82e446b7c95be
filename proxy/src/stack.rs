//! A route as a tower service: one layer per middleware, around the service that forwards to a backend.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Response;
use http::request::Parts;
use hyper::body::Incoming;
use tower::{Layer, Service, ServiceExt};

use crate::backend::Payload;
use crate::handler::{Routed, forward};
use crate::middleware::{Encoder, Step};
use crate::record::Record;

/// A request on its way through the layers. It comes back with the response, because layers need both.
pub(crate) struct Exchange {
    pub record: Record,
    pub routed: Routed,
    pub request: Parts,
    /// `None` once it has been forwarded.
    pub body: Option<Incoming>,
    pub encoder: Option<Box<Encoder>>,
}

/// Routes are assembled at run time, so all stacks have this one type. Unlike tower's boxed services, it is cloned
/// without an allocation.
#[derive(Clone, Default)]
pub(crate) enum Stack {
    #[default]
    Forward,
    Layered(Arc<Step>, Arc<Stack>),
}

pub(crate) struct MiddlewareLayer(Arc<Step>);

impl Layer<Stack> for MiddlewareLayer {
    type Service = Stack;

    fn layer(&self, inner: Stack) -> Stack {
        Stack::Layered(self.0.clone(), Arc::new(inner))
    }
}

impl Stack {
    /// The first step is the outermost layer.
    pub(crate) fn new(steps: Vec<Step>) -> Stack {
        steps.into_iter().rev().fold(Stack::Forward, |inner, step| MiddlewareLayer(Arc::new(step)).layer(inner))
    }
}

impl Service<Box<Exchange>> for Stack {
    type Response = (Box<Exchange>, Response<Payload>);
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    /// A middleware that is overloaded rejects requests instead of delaying them.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut exchange: Box<Exchange>) -> Self::Future {
        let Stack::Layered(step, inner) = self.clone() else {
            return Box::pin(async move {
                let Exchange { record, routed, request, body, .. } = &mut *exchange;
                let response = forward(record, routed, request, body.take()).await;
                Ok((exchange, response))
            });
        };
        Box::pin(async move {
            let early = step.on_request(&mut exchange.request, exchange.routed.client).await;
            let (mut exchange, mut response) = match early {
                Some(response) => (exchange, response),
                None => Stack::clone(&inner).oneshot(exchange).await?,
            };
            if let Some(encoder) = step.on_response(&mut response, &exchange.request.headers) {
                exchange.encoder = Some(encoder);
            }
            Ok((exchange, response))
        })
    }
}
