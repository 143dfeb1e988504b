//! Replaces the modules of the commands that need Linux, because they start a server, open its data or use its code.
//! Each command stays in the help, accepts any arguments, and fails with [`CommandError::NeedsLinux`].

use std::ffi::OsString;

use super::{CommandError, Ended, Options, OutputFormat};

/// Defines a module with the `Args` of a command. Its `run` has the same signature as on Linux.
macro_rules! command {
    ($module:ident, $name:literal, $($keyword:ident)+ ($($parameter:ty)?) -> $ended:ty) => {
        pub mod $module {
            use super::*;

            #[derive(Debug, clap::Args)]
            #[command(after_help = "This command needs Linux.")]
            pub struct Args {
                #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
                ignored: Vec<OsString>,
            }

            impl Args {
                pub $($keyword)+(self $(, _: $parameter)?) -> Result<$ended, CommandError> {
                    Err(CommandError::NeedsLinux { command: $name })
                }
            }
        }
    };
}

command!(bench, "bench", fn run(&Options) -> Ended);
command!(crash_test, "crash-test", async fn run(&Options) -> Ended);
command!(demo, "demo", fn run(&Options) -> Ended);
command!(man_pages, "man-pages", fn run() -> Ended);
command!(member_recover, "member recover", fn run(OutputFormat) -> ());
command!(restore, "restore", fn run(&Options) -> Ended);
command!(serve, "serve", fn run(&Options) -> Ended);
command!(trigger, "trigger", fn run(&Options) -> Ended);
