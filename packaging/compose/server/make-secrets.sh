#!/bin/sh
# Creates the keys, the database's password and a TLS certificate in ./secrets, unless that directory exists.
set -eu
cd "$(dirname -- "$0")"
# The containers' users must read these, whatever the umask of the checkout was.
chmod a+r ./*.toml schema.sql
[ ! -e secrets ] || exit 0

# Compose mounts each file with its owner and mode, so only the directory is private.
new=$(mktemp -d secrets.XXXXXX)
trap 'rm -rf "$new"' EXIT
(
    cd "$new"
    for user in admin trigger; do
        key=$(openssl rand -hex 32)
        echo "hfk_$key" >"$user-key"
    done
    openssl rand -hex 32 >postgres-password
    echo "postgres://app:$(cat postgres-password)@postgres:5432/shop" >ledger

    # The trigger could not know the fingerprint of the built-in CA before the server's first start.
    set -- req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650
    openssl "$@" -subj '/CN=Handfast CA' -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.pem
    openssl "$@" -subj /CN=server -CA ca.pem -CAkey ca.key -addext basicConstraints=critical,CA:FALSE \
        -addext subjectAltName=DNS:server,DNS:localhost,IP:127.0.0.1 -keyout server.key -out server.crt
    cat server.crt server.key >server.pem
    rm ca.key server.crt server.key
    chmod 644 ./*
)
mv "$new" secrets
