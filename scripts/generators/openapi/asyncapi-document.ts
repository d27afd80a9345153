// Generates the AsyncAPI 3 document for WebSockets and event streams from the same schemas as the OpenAPI document.
// Each WebSocket `op` is a message in one direction, and event streams flow only from the broker. Following the
// AsyncAPI convention, actions are named from the broker's point of view, so `receive` covers the messages that clients
// send.

import { OpenAPIHono, z } from '@hono/zod-openapi'
import {
  clientOpSchemas,
  ServerSentEventSchema,
  ServerMessageSchema,
} from '../../../src/edge/frontends/subscriptions/index.ts'
import { PUSH_INTRODUCTION, asyncApiTags, WEBSOCKET_PROTOCOL_DESCRIPTION } from './introductions.ts'
import { brokerMessageDocs, clientMessageDocs, type MessageDocsByName, streamEventDocs } from './messages.ts'

type Schema = Readonly<Record<string, unknown>>

interface Union {
  readonly oneOf?: readonly Variant[]
  readonly anyOf?: readonly Variant[]
}

interface Variant extends Schema {
  readonly properties: Readonly<Record<string, { readonly const?: string; readonly enum?: readonly string[] }>>
}

/** The ways to authenticate if the cluster requires it. */
const SECURITY_SCHEMES = {
  key: {
    type: 'http',
    scheme: 'bearer',
    description:
      'An API key, a ticket, or a JWT from an issuer that the broker trusts. Browsers cannot set the `Authorization` ' +
      'header on a WebSocket. In a browser, encode the credential as base64url, put `bearer.` before the ' +
      'result, and pass that string as an additional WebSocket subprotocol.',
  },
  ticket: {
    type: 'httpApiKey',
    in: 'query',
    name: 'ticket',
    description: 'A short-lived credential from `POST /v1/tickets`, for clients that cannot send headers.',
  },
}

const EVENT_STREAM_DESCRIPTION =
  'A stream of server-sent events. The id of an event is a cursor. When EventSource reconnects, it sends the last id ' +
  'in the `Last-Event-ID` header, and the stream resumes there.'

export function generateAsyncApiDocument(): string {
  const { ClientOps, ServerMessage, Event, ...schemas } = componentSchemas()
  const clientMessages = buildMessages(ClientOps, 'op', clientMessageDocs(), Object.keys(clientOpSchemas))
  const brokerMessages = buildMessages(ServerMessage, 'op', brokerMessageDocs())
  const events = buildMessages(Event, 'type', streamEventDocs())
  const document = {
    asyncapi: '3.0.0',
    info: {
      title: 'Naru',
      version: '1',
      description: PUSH_INTRODUCTION,
      license: { name: 'Apache-2.0', url: 'https://www.apache.org/licenses/LICENSE-2.0' },
    },
    defaultContentType: 'application/json',
    servers: {
      socket: {
        host: 'localhost:7070',
        protocol: 'ws',
        description:
          'WebSocket endpoint of a broker. The subprotocol is `naru.v1.json`, which is also the default. ' +
          'The TypeScript client also offers `naru.v1.batches`, in which a `records` message can be a binary frame with ' +
          'stored batches.',
      },
      http: { host: 'localhost:7070', protocol: 'http', description: 'HTTP endpoint of a broker.' },
    },
    channels: {
      said: channel(
        '/v1/ws',
        'socket',
        `Messages from the client to the broker.\n\n${WEBSOCKET_PROTOCOL_DESCRIPTION}`,
        clientMessages,
      ),
      heard: channel(
        '/v1/ws',
        'socket',
        `Messages from the broker to the client.\n\n${WEBSOCKET_PROTOCOL_DESCRIPTION}`,
        brokerMessages,
      ),
      topicEvents: {
        ...channel('/v1/topics/{topic}/records/stream', 'http', EVENT_STREAM_DESCRIPTION, events),
        parameters: { topic: { description: 'Name of the topic.' } },
      },
      topicsEvents: channel('/v1/records/stream', 'http', EVENT_STREAM_DESCRIPTION, events),
    },
    operations: {
      take: operation('receive', 'said', ['key'], {
        tag: 'websocket',
        summary: 'Send requests to the broker over a WebSocket',
        description:
          'Clients subscribe, produce, commit offsets and acknowledge queue records. A failed request gets an `error` ' +
          'message and does not affect other requests.',
      }),
      push: operation('send', 'heard', ['key'], {
        tag: 'websocket',
        summary: 'Receive responses and records from the broker over a WebSocket',
        description: 'The broker sends responses, records, group assignments and keep-alives on the same connection.',
      }),
      streamTopic: operation('send', 'topicEvents', ['key', 'ticket'], {
        tag: 'event-stream',
        summary: 'Stream records from a topic',
        description:
          'Sends existing and new records of one topic. The `stream` operation in `/openapi.json` lists the query ' +
          'parameters, such as `from` and `tags`.',
      }),
      streamTopics: operation('send', 'topicsEvents', ['key', 'ticket'], {
        tag: 'event-stream',
        summary: 'Stream records from several topics',
        description:
          'Sends existing and new records of the topics in the `topics` query parameter. The `streamTopics` operation ' +
          'in `/openapi.json` lists the other parameters.',
      }),
    },
    components: {
      tags: Object.fromEntries(asyncApiTags().map((tag) => [tag.name, tag])),
      schemas,
      securitySchemes: SECURITY_SCHEMES,
    },
  }
  return `${JSON.stringify(document, null, 2)}\n`
}

/**
 * Generates the component schemas with the OpenAPI generator, so that references have the same form in both documents.
 */
function componentSchemas(): Record<string, Schema> {
  const app = new OpenAPIHono()
  for (const [name, schema] of Object.entries({
    ClientOps: z.union(Object.values(clientOpSchemas)),
    ServerMessage: ServerMessageSchema,
    Event: ServerSentEventSchema,
  }))
    app.openAPIRegistry.register(name, schema)
  const { components } = app.getOpenAPI31Document({ openapi: '3.1.0', info: { title: '', version: '' } })
  return components!.schemas as Record<string, Schema>
}

/** Returns the constant value of a variant's `op` or `type` field. */
function tagOf({ properties }: Variant, tag: string): string {
  const { const: only, enum: choices } = properties[tag]
  return only ?? choices![0]
}

/** Returns a message for each variant of a union. Messages are named by their `tag` field unless `names` is given. */
function buildMessages(
  union: Union,
  tag: 'op' | 'type',
  references: MessageDocsByName,
  names?: readonly string[],
): Record<string, object> {
  const variants = union.oneOf ?? union.anyOf ?? []
  return Object.fromEntries(
    variants.map((variant, i) => {
      const name = names?.[i] ?? tagOf(variant, tag)
      const { summary, description, example } = references[name] ?? {}
      const tagField = {
        ...variant.properties[tag],
        description: `Type of the message. Always \`${tagOf(variant, tag)}\`.`,
      }
      const payload = { ...variant, properties: { ...variant.properties, [tag]: tagField } }
      return [name, { name, summary, description, payload, examples: [{ payload: example }] }]
    }),
  )
}

function channel(address: string, server: string, description: string, messages: Record<string, object>): object {
  return { address, description, servers: [{ $ref: `#/servers/${server}` }], messages }
}

function operation(
  action: 'receive' | 'send',
  channelName: string,
  schemeNames: readonly (keyof typeof SECURITY_SCHEMES)[],
  { tag, summary, description }: { tag: string; summary: string; description: string },
): object {
  const security = schemeNames.map((name) => ({ $ref: `#/components/securitySchemes/${name}` }))
  return {
    action,
    summary,
    description,
    tags: [{ $ref: `#/components/tags/${tag}` }],
    channel: { $ref: `#/channels/${channelName}` },
    security,
  }
}
