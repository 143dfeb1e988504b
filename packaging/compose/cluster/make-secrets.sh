#!/bin/sh
# Creates the cluster's secret and the administrator's key in ./secrets, unless that directory exists.
set -eu
cd "$(dirname -- "$0")"
# The containers' user must read it, whatever the umask of the checkout was.
chmod a+r definitions.toml
[ ! -e secrets ] || exit 0

secret=$(openssl rand -hex 32)
key=$(openssl rand -hex 32)
# Compose mounts each file with its owner and mode, so only the directory is private.
mkdir -m 700 secrets
echo "$secret" >secrets/cluster-secret
echo "hfk_$key" >secrets/admin-key
chmod 644 secrets/*
