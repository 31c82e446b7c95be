//! Ends the process if a long-lived task or thread panics, so that it is restarted instead of running incomplete.
//!
//! Only a panic is a failure: a task may return or be dropped at any time. Tasks that it spawns are not supervised.
//! No destructor runs at the exit, so the process must be able to recover as it does from SIGKILL.

use std::any::Any;
use std::future::poll_fn;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Wraps a future. If it panics, the process prints `name` and exits with status 1.
pub fn task(name: &'static str, work: impl Future<Output = ()> + Send) -> impl Future<Output = ()> + Send {
    let mut work = Box::pin(work);
    poll_fn(move |context| call(name, || work.as_mut().poll(context)))
}

/// Like [`task`], for the body of a thread.
pub fn call<T>(name: &str, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let message = panic_message(panic.as_ref());
        // `eprintln!` would panic if the output is closed, and the process would continue.
        let _ = writeln!(io::stderr(), "error: the task `{name}` panicked: {message}");
        std::process::exit(1)
    })
}

/// The text of a caught panic.
pub fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::process::Command;
    use std::task::{Context, Waker};

    use super::*;

    const CHILD: &str = "REMUDA_TEST_CHILD";

    fn is_ready(work: impl Future<Output = ()>) -> bool {
        pin!(work).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_panic_ends_the_process_with_the_name_of_the_innermost_task() {
        if std::env::var_os(CHILD).is_some() {
            is_ready(task("outer", task("inner", async { panic!("a bug") })));
            return;
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.arg("a_panic_ends_the_process_with_the_name").env(CHILD, "1").output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{errors}");
        assert!(errors.ends_with("error: the task `inner` panicked: a bug\n"), "{errors}");
    }

    #[test]
    fn a_task_may_return_or_be_dropped() {
        assert!(is_ready(task("returns", async {})));
        assert!(!is_ready(task("is dropped", std::future::pending::<()>())));
    }
}
