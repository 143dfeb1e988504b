//! `handfast queue form`: a form on another web page sends to a queue.

use handfast_client::{Handfast, Rights};
use handfast_json::QueueSet;
use handfast_protocol::settings::WebForm;
use handfast_protocol::{QueueName, Settings};
use url::form_urlencoded::byte_serialize;

use super::output::print_done;
use super::{CommandError, OutputFormat};

/// Adds the user of the form with its one right, and names the page. Run it again if it was interrupted.
pub async fn open(
    handfast: &Handfast,
    output: OutputFormat,
    queue: &QueueName,
    form: &WebForm,
) -> Result<(), CommandError> {
    let (name, user) = (queue.as_str(), WebForm::user(queue));
    handfast.queue(name).await?;
    // Nobody can enter as a group, and it counts as no user. So an open loopback port stays open (S3).
    if !handfast.users().await?.iter().any(|known| known.name == user) {
        handfast.add_group(&user).await?;
    }
    handfast.grant(Some(name), &user, Rights::WRITE_MESSAGE, Rights::NONE).await?;
    handfast.set_queue(name, Settings::new().form(form)).await?;
    let path = byte_serialize(name.as_bytes()).collect::<String>().replace('+', "%20");
    let sentence = format!(
        "queue {name} takes forms of {}; write in the page: <form method=\"post\" accept-charset=\"utf-8\" action=\"SERVER/v1/queues/{path}/messages\">",
        form.origin()
    );
    Ok(print_done(output, &QueueSet { queue: name, set: vec!["form".to_owned()] }, &sentence)?)
}
