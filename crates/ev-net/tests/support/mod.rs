//! Runs each test in its own network namespace.

pub mod machine;
pub mod place;

use std::future::Future;
use std::time::Duration;

/// The longest time that a test waits for something.
pub fn patience() -> Duration {
    ev_pace::deadline(Duration::from_secs(20))
}

/// Runs a test on a new thread with its own network namespace. The namespace ends with the thread.
pub fn in_namespace<F: Future<Output = ()>>(test: impl FnOnce() -> F + Send + 'static) {
    let thread = std::thread::spawn(move || {
        // SAFETY: memory and open descriptors do not depend on the network namespace of this thread.
        unsafe { rustix::thread::unshare_unsafe(rustix::thread::UnshareFlags::NEWNET) }
            .expect("tests of the network need root");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(test());
    });
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}

/// Runs `ip` in this thread's namespace, and returns its output.
pub fn ip(arguments: &str) -> String {
    let output = std::process::Command::new("ip").args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
