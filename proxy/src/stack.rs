//! A route as a tower service: one layer per middleware, around the service that forwards to a backend.

use std::convert::Infallible;
use std::net::IpAddr;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Response;
use tower::{Layer, Service, ServiceExt};

use crate::backend::Payload;
use crate::exchange::Exchange;
use crate::forward::forward;
use crate::middleware::{Permit, Step};
use crate::record::Record;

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

    /// Whether every step lets a stream of `client` pass.
    pub(crate) fn admits_stream(&self, client: IpAddr, permits: &mut Vec<Permit>) -> bool {
        match self {
            Stack::Forward => true,
            Stack::Layered(step, inner) => step.admits_stream(client, permits) && inner.admits_stream(client, permits),
        }
    }
}

impl Service<Box<Exchange<Record>>> for Stack {
    type Response = (Box<Exchange<Record>>, Response<Payload>);
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    /// A middleware that is overloaded rejects requests instead of delaying them.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut exchange: Box<Exchange<Record>>) -> Self::Future {
        let Stack::Layered(step, inner) = self.clone() else {
            return Box::pin(async move {
                let Exchange { record, routed, request, upload, .. } = &mut *exchange;
                routed.upstream = record.upstream();
                let response = forward(record, routed, request, upload.take()).await;
                Ok((exchange, response))
            });
        };
        Box::pin(async move {
            let kept = match step.on_request(&mut *exchange).await {
                ControlFlow::Continue(kept) => kept,
                ControlFlow::Break(response) => return Ok((exchange, response)),
            };
            let (mut exchange, mut response) = Stack::clone(&inner).oneshot(exchange).await?;
            step.on_response(&mut *exchange, &mut response, kept).await;
            Ok((exchange, response))
        })
    }
}
