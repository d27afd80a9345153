#!/bin/sh
set -eu
naru apply naru.yaml
# Allow large documents, and delete each as soon as it is answered.
naru topic alter answers --config recordBytesMax=10485760 --config keep=unfinished
naru key create answers-worker --role handler --queues answers --grant producer:answers.words > worker.key
# Cancelling a job requires the action alter.
naru key create answers-web --actions write,alter --topics answers --grant reader:answers.words,answers.results > web.key
