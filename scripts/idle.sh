#!/bin/sh
# Runs a command at idle priority, where it delays no test that has a timeout. Started in the background, it leads a
# process group, which `kill -- -$!` ends.
#
#     scripts/idle.sh COMMAND... &
#
# A new session may be a scheduling group of its own (autogroup), whose share does not depend on the priority of its processes.
# shellcheck disable=SC2016
exec setsid chrt --idle 0 sh -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec "$@"' sh "$@"
