//! `handfast keypair`: creates the files of a key pair, without a server.

use std::path::PathBuf;

use handfast_client::create_key_files;
use handfast_json::KeyPairCreated;

use super::output::print_done;
use super::{CommandError, Ended, Options};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Use one pair for signing and another for encryption. P-256 keys from OpenSSL work too.

Examples:
  handfast keypair create shop
  handfast user signing-key shop shop.pub
  handfast keypair create payroll
  handfast queue set payroll --recipient payroll.pub")]
pub enum Action {
    /// Write a new private key to NAME.key and its public key to NAME.pub, and print the key ID; overwrites nothing
    Create {
        /// Name of the two files, without their extensions
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
    },
}

impl Action {
    pub fn run(self, options: &Options) -> Result<Ended, CommandError> {
        let Action::Create { name } = self;
        let [private, public] = ["key", "pub"].map(|extension| PathBuf::from(format!("{name}.{extension}")));
        let id = create_key_files(&private, &public)?.id().to_string();
        let record = KeyPairCreated { id: id.clone(), private_key_file: &private, public_key_file: &public };
        print_done(options.output, &record, &id)?;
        Ok(Ended::Done)
    }
}
