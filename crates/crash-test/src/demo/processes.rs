//! Supervises the demo's server, import and trigger processes, and restarts each immediately after a kill.

use std::fs::File;
use std::path::Path;

use crate::Launcher;
use serde::Serialize;
use tokio::process::Child;

use crate::demo::ledger::Ledger;
use crate::demo::settings::{LINE, Settings};

/// The number of kills of each process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Kills {
    pub server: u32,
    pub trigger: u32,
    pub import: u32,
    pub database: u32,
}

impl Kills {
    pub fn total(&self) -> u32 {
        self.server + self.trigger + self.import + self.database
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Server,
    Trigger,
    Import,
    Database,
}

pub struct Processes {
    pub program: Launcher,
    pub kills: Kills,
    server: Option<Child>,
    /// `None` if the import has not begun, or has sent everything.
    import: Option<Child>,
    trigger: Option<Child>,
    /// Whether the trigger ends when the queue is empty. It may not do that before the import has ended.
    until_empty: bool,
    key: Option<String>,
    workers: String,
}

impl Processes {
    pub fn new(program: Launcher, settings: &Settings) -> Processes {
        let (key, workers, kills) = (settings.key.clone(), settings.workers.to_string(), Kills::default());
        Processes { program, kills, server: None, import: None, trigger: None, until_empty: false, key, workers }
    }

    pub async fn serve(&mut self) -> anyhow::Result<()> {
        let server = self.server.insert(self.program.serve()?);
        Ok(self.program.ready(server).await?)
    }

    /// Starts the import of this file, and the trigger.
    pub fn begin(&mut self, orders: &Path) -> anyhow::Result<()> {
        self.start_import(orders)?;
        self.start_trigger()
    }

    pub fn is_importing(&self) -> bool {
        self.import.is_some()
    }

    /// Checks the processes and restarts the trigger if it has exited. Returns true when all work is done.
    pub async fn poll(&mut self) -> anyhow::Result<bool> {
        if let Some(server) = &mut self.server
            && let Some(status) = server.try_wait()?
        {
            anyhow::bail!("the server exited unexpectedly with {status}: {}", self.program.tail("serve"));
        }
        if let Some(import) = &mut self.import
            && let Some(status) = import.try_wait()?
        {
            self.program.expect("import", status)?;
            self.import = None;
        }
        let Some(trigger) = &mut self.trigger else { return Ok(false) };
        if let Some(status) = trigger.try_wait()? {
            self.program.expect("trigger", status)?;
            if self.until_empty {
                return Ok(true);
            }
            self.start_trigger()?;
        } else if self.import.is_none() && !self.until_empty {
            // This trigger finishes its current message. The next one ends when the queue is empty.
            self.program.finish("trigger", trigger).await?;
            self.start_trigger()?;
        }
        Ok(false)
    }

    /// Kills a process and starts it again.
    pub async fn kill(&mut self, victim: Victim, orders: &Path, ledger: &mut Ledger) -> anyhow::Result<()> {
        match victim {
            Victim::Server => {
                kill(&mut self.server).await?;
                self.serve().await?;
                self.kills.server += 1;
            }
            Victim::Trigger => {
                kill(&mut self.trigger).await?;
                self.start_trigger()?;
                self.kills.trigger += 1;
            }
            Victim::Import => {
                kill(&mut self.import).await?;
                self.start_import(orders)?;
                self.kills.import += 1;
            }
            Victim::Database => {
                ledger.crash()?;
                self.kills.database += 1;
            }
        }
        Ok(())
    }

    /// Kills the remaining processes and waits for them to exit. Returns false if no process was ever started.
    pub async fn end(&mut self) -> bool {
        let has_begun = self.server.is_some();
        for process in [&mut self.import, &mut self.trigger, &mut self.server].into_iter().flatten() {
            // It may have ended already.
            process.kill().await.ok();
        }
        has_begun
    }

    fn start_import(&mut self, orders: &Path) -> anyhow::Result<()> {
        let mut args = vec!["send", "orders", "--csv", "--line-key", LINE, "--producer", "main-job", "--batch", "50"];
        args.extend(self.key.iter().flat_map(|column| ["--key-from", column]));
        self.import = Some(self.program.start("import", &args, Some(File::open(orders)?))?);
        Ok(())
    }

    fn start_trigger(&mut self) -> anyhow::Result<()> {
        self.until_empty = self.import.is_none();
        let mut args = vec!["trigger", "run", "trigger.toml", "--workers", &self.workers];
        args.extend(self.until_empty.then_some("--until-empty"));
        self.trigger = Some(self.program.start("trigger", &args, None)?);
        Ok(())
    }
}

async fn kill(process: &mut Option<Child>) -> std::io::Result<()> {
    match process {
        Some(process) => process.kill().await,
        None => Ok(()),
    }
}
