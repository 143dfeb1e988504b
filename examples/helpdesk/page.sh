#!/bin/sh
# Makes a page of the resolution on standard input. After a crash, a repetition writes the same page again.
set -eu
jq -nr 'input | @html "<meta charset=utf-8>\n<h1>\(.subject)</h1>\n<p>\(.resolution)</p>"' >"draft.$$"
# Exit code 0 consumes the message, so the page must be on disk before.
sync "draft.$$"
mv "draft.$$" "public/$HANDFAST_MESSAGE_ID.html"
sync public
