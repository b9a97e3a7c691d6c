#!/bin/sh
# Runs after the package is removed. Data, tokens, accounts and homes stay: /var/lib/entropy is the
# only copy of the journal.
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
