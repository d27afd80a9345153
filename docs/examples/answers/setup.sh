#!/bin/sh
set -eu
naru apply naru.yaml
naru key create answers-worker --grant handler:answers.documents:answer --grant producer:answers.words > worker.key
# Cancelling a job requires the action alter.
naru key create answers-web --actions write,alter --topics answers.documents \
  --grant reader:answers.words,answers.results > web.key
