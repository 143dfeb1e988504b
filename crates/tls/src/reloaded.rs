//! A value that is read from files which an operator may replace while the process runs (S40).

use std::fmt::{self, Display};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

/// How long a value is used before its files are read again. The system's CAs are too many to read for each connection.
const FRESH_FOR: Duration = Duration::from_secs(1);

/// While its files are missing or unusable, the last value stays in use. Clones share the value.
#[derive(Clone)]
pub struct Reloaded<T> {
    load: Option<Arc<Load<T>>>,
    state: Arc<Mutex<State<T>>>,
}

type Load<T> = dyn Fn() -> Result<T, String> + Send + Sync;

struct State<T> {
    value: T,
    read_at: Instant,
    /// The cause of the last read's failure, so that it is logged only once.
    failure: Option<String>,
}

impl<T: Clone> Reloaded<T> {
    /// Fails if the first call of `load` does.
    pub fn new<E: Display>(load: impl Fn() -> Result<T, E> + Send + Sync + 'static) -> Result<Reloaded<T>, E> {
        let Reloaded { state, .. } = Reloaded::fixed(load()?);
        Ok(Reloaded { load: Some(Arc::new(move || load().map_err(|error| error.to_string()))), state })
    }

    /// A value that depends on no file.
    pub fn fixed(value: T) -> Reloaded<T> {
        Reloaded { load: None, state: Arc::new(Mutex::new(State { value, read_at: Instant::now(), failure: None })) }
    }

    /// Like [`Self::new`], for a value that the whole process shares in `cell`.
    pub(crate) fn shared<E: Display>(
        cell: &OnceLock<Reloaded<T>>,
        load: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Reloaded<T>, E> {
        match cell.get() {
            Some(shared) => Ok(shared.clone()),
            None => Reloaded::new(load).map(|new| cell.get_or_init(|| new).clone()),
        }
    }

    /// Blocks while it reads the files, which it does at most once a second.
    pub fn current(&self) -> T {
        self.at(Instant::now())
    }

    fn at(&self, now: Instant) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(load) = &self.load
            && now >= state.read_at + FRESH_FOR
        {
            let failure = load().map(|value| state.value = value).err();
            if let Some(cause) = &failure
                && failure != state.failure
            {
                tracing::warn!(%cause, "a file cannot be read again; its earlier content stays in use");
            }
            state.read_at = now;
            state.failure = failure;
        }
        state.value.clone()
    }
}

impl<T> fmt::Debug for Reloaded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reloaded(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s40_a_value_is_read_again_after_a_second_and_outlasts_a_failure() {
        let contents = Mutex::new([Ok(1), Ok(2), Err("half written"), Ok(3)].into_iter());
        let value = Reloaded::new(move || contents.lock().unwrap().next().unwrap()).unwrap();
        let start = Instant::now();
        let seen = [1000, 1999, 2000, 2999, 3000].map(|millis| value.at(start + Duration::from_millis(millis)));
        assert_eq!(seen, [2, 2, 2, 2, 3]);
    }
}
