// Tests the compatibility checker. Each kind of breaking change is applied to a copy of a released surface and must be
// reported.

import { expect, test } from 'bun:test'
import { LATEST_RELEASE } from '../support/releases.ts'
import { findBreaks } from './surface/breaks.ts'
import { readSnapshot, type Schema, type Surface } from './surface/surface.ts'

const released = await readSnapshot(LATEST_RELEASE.commit)

type Change = (surface: Surface) => unknown

const listTopics = ({ operations }: Surface) => operations['GET /v1/topics']
const createTopic = ({ operations }: Surface) => operations['PUT /v1/topics/{topic}']
const fields = ({ schemas }: Surface, name: string) => schemas[name].properties!
const clientType = (surface: Surface, name: string) => resolve(surface, surface.clientTypes[name])
const resolve = ({ clientSchemas }: Surface, { $ref }: Schema) => clientSchemas[$ref!]
const producerOptions = (surface: Surface) =>
  resolve(surface, resolve(surface, surface.clientValues['Producer']).signatures![0].parameters[0].schema)
const flush = (surface: Surface) =>
  resolve(surface, clientType(surface, 'Producer').properties!['flush']).signatures![0]

const BREAKS: readonly [expected: string, change: Change][] = [
  ['operation GET /v1/topics: was removed', (s) => delete s.operations['GET /v1/topics']],
  ['operationId changed from listTopics to topics', (s) => (listTopics(s).operationId = 'topics')],
  ['query prefix: was removed', (s) => delete listTopics(s).parameters['query prefix']],
  ['query prefix: is now required', (s) => (listTopics(s).parameters['query prefix'].required = true)],
  ['query x: is new and required', (s) => (listTopics(s).parameters['query x'] = { required: true, schema: {} })],
  ['query limit: maximum narrowed', (s) => (listTopics(s).parameters['query limit'].schema.maximum = 5)],
  ['query limit: minimum narrowed', (s) => (listTopics(s).parameters['query limit'].schema.minimum = 5)],
  ['query limit: default changed', (s) => (listTopics(s).parameters['query limit'].schema.default = 5)],
  ['path topic: pattern narrowed', (s) => (createTopic(s).parameters['path topic'].schema.pattern = '^[a-z]+$')],
  [
    'header Idempotency-Key: was removed',
    (s) => delete s.operations['POST /v1/records'].parameters['header Idempotency-Key'],
  ],
  ['body: is now required', (s) => (createTopic(s).bodyRequired = true)],
  ['body application/json: was removed', (s) => (createTopic(s).body = {})],
  ['body application/json.partitions: was removed', (s) => delete fields(s, 'TopicCreate')['partitions']],
  ['body application/json.partitions: is now required', (s) => (s.schemas['TopicCreate'].required = ['partitions'])],
  ['body application/json.owner: is new and required', (s) => (s.schemas['TopicCreate'].required = ['owner'])],
  [
    'body application/json.partitions: type integer was removed',
    (s) => (fields(s, 'TopicCreate')['partitions'] = { type: 'string' }),
  ],
  ['response 201: was removed', (s) => delete createTopic(s).responses['201']],
  ['status 409 was removed', (s) => (createTopic(s).errorStatuses = [])],
  ['response 200 application/json.topic: was removed', (s) => delete fields(s, 'Topic')['topic']],
  ['response 200 application/json.topic: is now optional', (s) => (s.schemas['Topic'].required = [])],
  [
    'response 200 application/json.topic: may now be null',
    (s) => (fields(s, 'Topic')['topic'].type = ['string', 'null']),
  ],
  ['CORS headers exposed: header naru-cursor was removed', (s) => (s.corsHeaders['exposed'] = [])],
  ['schema AccessAsk: was removed', (s) => delete s.schemas['AccessAsk']],
  ['schema Problem.code: value "malformed" was removed', (s) => fields(s, 'Problem')['code'].enum!.shift()],
  ['error code fenced: status changed from 409 to 403', (s) => (s.errorCodes['fenced'] = 403)],
  ['message receive /v1/ws ping: was removed', (s) => delete s.messages['receive /v1/ws ping']],
  ['hello.token: maxLength narrowed', (s) => (s.messages['receive /v1/ws hello'].properties!['token'].maxLength = 9)],
  ['message send /v1/ws pong.op: was removed', (s) => (s.messages['send /v1/ws pong'].properties = {})],
  ['command naru topic trim: was removed', (s) => delete s.commands['naru topic trim']],
  ['command naru topic delete --yes: was removed', (s) => delete s.commands['naru topic delete'].options['--yes']],
  [
    '--json: value changed from none to required',
    (s) => (s.commands['naru topic list'].options['--json'].value = 'required'),
  ],
  ['--access: choice open was removed', (s) => (s.commands['naru serve'].options['--access'].choices = ['auto'])],
  ['naru topic list: requires more arguments', (s) => s.commands['naru topic list'].arguments.push('<prefix>')],
  ['naru consume: accepts fewer arguments', (s) => (s.commands['naru consume'].arguments = [])],
  ['setting drainMs: was removed', (s) => delete s.settings['drainMs']],
  ['setting port: variable changed', (s) => (s.settings['port'].variable = 'PORT')],
  ['setting port: range narrowed', (s) => (s.settings['port'].range = [1, 65_535])],
  ['metric naru_fetch_waiting: was removed', (s) => delete s.metrics['naru_fetch_waiting']],
  ['metric naru_fetch_waiting: is no longer served', (s) => (s.metrics['naru_fetch_waiting'].served = false)],
  ['metric naru_fetch_waiting: type changed', (s) => (s.metrics['naru_fetch_waiting'].type = 'counter')],
  [
    'metric naru_http_requests_total: label route was removed',
    (s) => (s.metrics['naru_http_requests_total'].labels = []),
  ],
  ['event listening: was removed', (s) => delete s.events['listening']],
  ['event listening: field port was removed', (s) => (s.events['listening'] = ['url'])],
  ['client export Worker: was removed', (s) => delete s.clientValues['Worker']],
  ['client type DelayedRecord: was removed', (s) => delete s.clientTypes['DelayedRecord']],
  [
    'ProducerMetrics.recordsAccepted: was removed',
    (s) => delete clientType(s, 'ProducerMetrics').properties!['recordsAccepted'],
  ],
  ['Producer(0).lingerMs: is now required', (s) => producerOptions(s).required!.push('lingerMs')],
  [
    'Producer(0).brokers: type Array was removed',
    (s) => (producerOptions(s).properties!['brokers'] = { type: 'string' }),
  ],
  ['flush: has a new required parameter', (s) => flush(s).parameters.push({ required: true, schema: {} })],
  ['flush(): type Promise was removed', (s) => (flush(s).returns = { type: 'number' })],
]

const ADDITIONS: readonly [name: string, change: Change][] = [
  ['an operation', (s) => (s.operations['GET /v1/new'] = listTopics(s))],
  ['an optional parameter', (s) => (listTopics(s).parameters['query x'] = { required: false, schema: {} })],
  ['a wider pattern', (s) => (createTopic(s).parameters['path topic'].schema.pattern = '^.{1,300}$')],
  ['a response field', (s) => (fields(s, 'Topic')['owner'] = { type: 'string' })],
  ['an error code', (s) => fields(s, 'Problem')['code'].enum!.push('new')],
  ['an optional client parameter', (s) => flush(s).parameters.push({ required: false, schema: {} })],
]

function breaksAfter(change: Change): string[] {
  const changed = structuredClone(released)
  change(changed)
  return findBreaks(released, changed)
}

test.each(BREAKS)('reports the breaking change "%s"', (expected, change) => {
  expect(breaksAfter(change)).toContainEqual(expect.stringContaining(expected))
})

test.each(ADDITIONS)('does not report the addition of %s as a breaking change', (_, change) => {
  expect(breaksAfter(change)).toEqual([])
})
