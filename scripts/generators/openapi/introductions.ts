// The introductions and tags of the OpenAPI and AsyncAPI documents, in Markdown.

export const HTTP_INTRODUCTION = `Naru is a distributed message queue and event log. This document describes its HTTP API.
WebSockets and server-sent events are described in [/asyncapi.json](/asyncapi.json), and the
[quick start](/docs/manual/quick-start) shows a first produce and fetch.

## Requests

You can send any request to any broker of a cluster, and the broker forwards it if necessary. Bodies are JSON unless an
operation says otherwise. Unknown query parameters and unknown body fields are rejected. A body field that is null
counts as absent, unless its description gives null a meaning. An empty list of receipts or records does nothing.

In query parameters, durations and sizes need a unit, such as \`30s\`, \`5m\` or \`64KiB\`. In JSON, the name of a field
gives its unit, such as \`leaseMs\`. To give a read position as a time, prefix the time with \`@\`,
such as \`@2026-01-31T09:00:00Z\` or \`@-24h\`.

A **cursor** is a string that stores a position in one or more partitions. Fetch responses include a cursor; pass it in
the next request to continue from there.

## Authentication

By default, a broker on loopback does not authenticate requests. If authentication is enabled, send an API key or a JWT
as \`Authorization: Bearer <key>\`. See [Security](/docs/manual/security).

## Errors

Errors are \`application/problem+json\` documents (RFC 9457) with three additional fields:

- \`code\` identifies the error. See the [list of error codes](/docs/manual/errors).
- \`outcome\` is \`none\` if the request had no effect, \`partial\` if part of it was applied, and \`unknown\` if it may have
  been applied.
- \`retryable\` is true if the same request may succeed later. Responses with status 429 or 503 have a \`Retry-After\`
  header.`

export const PUSH_INTRODUCTION = `Naru is a distributed message queue and event log. This document describes the two ways
in which a broker pushes records to clients. The HTTP API is described in [/openapi.json](/openapi.json).

- A **WebSocket** can subscribe to topics, join consumer groups, receive from queues and produce records.
- An **event stream** (server-sent events) is read-only and works with a browser's EventSource.

Both send a **cursor** with the records: a string that stores the position in each partition. After a disconnect, resume
from the last cursor to continue without gaps. See [Browsers](/docs/manual/browsers) for complete examples.

As usual in AsyncAPI, actions are named from the point of view of the broker: it receives what clients send.`

export const WEBSOCKET_PROTOCOL_DESCRIPTION = `Each frame is one JSON object whose \`op\` field gives the message type. The broker handles
client messages in order and repeats their \`id\` in its response. The \`id\` of a \`subscribe\` or \`receive\` message names the
subscription, and later messages refer to it as \`sub\`.

| Close code | Meaning | What the client should do |
|---|---|---|
| 4400 | A frame was not a JSON object | Correct the client |
| 4401 | The credential expired or was revoked | Reconnect with a new credential |
| 4409 | The member was removed from its group | Join again, unless the error has \`replaced: true\` |
| 1011 | An internal broker error occurred | Reconnect and resume from the last cursor |
| 1012 | The broker is restarting | Reconnect and resume from the last cursor |
| 1013 | The client read too slowly, or the broker lost contact with the cluster | Reconnect and resume from the last cursor |`

interface Tag {
  readonly name: string
  readonly description: string
}

export function openApiTags(): Tag[] {
  return [
    {
      name: 'topics',
      description: 'Create and configure topics and their partitions. See [Concepts](/docs/manual/concepts).',
    },
    {
      name: 'records',
      description:
        'Write records to topics and read them. See [Producing](/docs/manual/producing) and [Fetching](/docs/manual/fetching).',
    },
    {
      name: 'groups',
      description:
        'Share the partitions of topics among consumers and store their offsets. ' +
        'See [Consumer groups](/docs/manual/consumer-groups).',
    },
    {
      name: 'queues',
      description:
        'Distribute individual records to workers, with leases, retries and dead letters. See [Queues](/docs/manual/queues).',
    },
    {
      name: 'schedules',
      description: 'Manage delayed records and recurring schedules. See [Schedules](/docs/manual/schedules).',
    },
    {
      name: 'webhooks',
      description: 'Receive events from services that post to a URL. See [Inbound webhooks](/docs/manual/webhooks).',
    },
    {
      name: 'transactions',
      description: 'Write records and commit offsets atomically. See [Transactions](/docs/manual/transactions).',
    },
    {
      name: 'access',
      description: 'Manage authentication, API keys and permissions. See [Security](/docs/manual/security).',
    },
    {
      name: 'operations',
      description:
        'Monitor and administer brokers, replicas and the archive. ' +
        'See [Monitoring](/docs/manual/monitoring) and [Clusters](/docs/manual/clusters).',
    },
  ]
}

export function asyncApiTags(): Tag[] {
  return [
    { name: 'websocket', description: 'Two-way messaging over a WebSocket at `/v1/ws`.' },
    { name: 'event-stream', description: 'Read-only streams of server-sent events.' },
  ]
}
