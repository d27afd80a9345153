#!/bin/sh
set -eu
naru apply naru.yaml
naru key create chat --actions read,write --topics messages,presence > chat.key
