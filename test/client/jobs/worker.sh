#!/usr/bin/env bash
# The twin of worker.ts for `naru work`. Its argument is `run` or `dead`.
value=$(cat)
! { true >&3; } 2> /dev/null || { echo 'descriptor 3 is open, unlike in earlier versions' >&2; exit 65; }
is_first() { [ ! -e "$value" ] && touch "$value"; }
crash() { kill -KILL "$(cat pid)"; exit 1; }
log() {
  jq -nc --arg event "$1" --arg value "$value" --argjson more "$2" '{$event, $value, key: env.NARU_KEY, topic: env.NARU_TOPIC,
    queue: env.NARU_QUEUE, partition: (env.NARU_PARTITION | tonumber), offset: (env.NARU_OFFSET | tonumber),
    attempt: (env.NARU_ATTEMPT | tonumber), headers: (env.NARU_HEADERS | fromjson), reason: env.NARU_DEAD_REASON} + $more' >> log
}

if [ "$1" = dead ]; then
  case $value in
    *-dead-throws) ! is_first || { echo 'the clean-up has failed' >&2; exit 1; } ;;
    *-dead-crashes) ! is_first || crash ;;
  esac
  log dead '{}'
  exit
fi
log run "$(if [ "${NARU_BATCH_FILE:-}" ]; then jq -c '{batch: .}' "$NARU_BATCH_FILE"; else echo '{}'; fi)"
case $value in
  throw*) echo thrown >&2; exit 1 ;;
  fatal*) echo fatal >&2; exit 65 ;;
  crash*) crash ;;
  oversized*) printf '%2000s\n' x >&$NARU_PROGRESS_FD; sleep 0.2 ;;
  report*)
    printf '{"done":%d}\n' $(seq 1000) >&$NARU_PROGRESS_FD
    # The loops also end with the test, which deletes the folder.
    while [ ! -e second ] && [ -e log ]; do sleep 0.1; done
    echo almost done >&$NARU_PROGRESS_FD
    while sleep 0.1; [ ! -e last ] && [ -e log ]; do :; done ;;
  *-crashes-once) ! is_first || crash ;;
esac
echo "did $value"
