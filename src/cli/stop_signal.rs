//! Handles SIGTERM and Ctrl-C for commands that shut down gracefully.

use std::io;

/// The future ends when the process is told to stop. The signals are caught from this call on. None is lost if no other
/// thread runs yet.
#[cfg(unix)]
pub fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    use nix::sys::signal::{SigSet, SigmaskHow, Signal};
    use tokio::runtime::Builder;
    use tokio::signal::unix::{SignalKind, signal};
    // Listening must begin inside a runtime. The future can run in another one.
    let runtime = Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    // A signal that comes while listening begins would be lost. So it is blocked until then.
    let stops: SigSet = [Signal::SIGTERM, Signal::SIGINT].into_iter().collect();
    let before = stops.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let listening = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
    before.thread_set_mask()?;
    drop(entered);
    runtime.shutdown_background();
    let [terminate, interrupt] = listening;
    let (mut terminate, mut interrupt) = (terminate?, interrupt?);
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(not(unix))]
pub fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    Ok(async {
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    })
}
