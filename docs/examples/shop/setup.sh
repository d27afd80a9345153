#!/bin/sh
set -eu
psql -q -v ON_ERROR_STOP=1 -f schema.sql
naru key create shop-deploy --grant 'deployer:shop.*:charge,ship' > deploy.key
naru key create shop-relay --grant producer:shop.payments,shop.orders,shop.shipments > relay.key
naru key create shop-worker --grant handler:shop.payments:charge > worker.key
naru key create shop-web --grant reader:shop.orders,shop.results > web.key

# Repeat this command at each deployment.
naru apply naru.yaml --strict --key-file deploy.key --secrets-dir secrets
