# Forwards to scripts/env.sh.
. scripts/env.sh
