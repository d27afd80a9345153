// Lists everything in a released surface that has disappeared or narrowed in the current one. Additions are not breaks.

import { SchemaComparison, under } from './schema-comparison.ts'
import type { Command, Metric, Operation, Schema, Setting, Surface } from './surface.ts'

/** Returns the breaking changes between `released` and `current`. */
export function findBreaks(released: Surface, current: Surface): string[] {
  const http = new SchemaComparison(released.schemas, current.schemas)
  const messages = new SchemaComparison(released.messageSchemas, current.messageSchemas)
  const instances = Object.keys(released.clientValues).flatMap((name) => released.clientTypes[name]?.$ref ?? [])
  const client = new SchemaComparison(released.clientSchemas, current.clientSchemas, instances)
  const breaks = [
    ...compareEntries('operation ', released.operations, current.operations, (a, b) => compareOperations(a, b, http)),
    ...compareEntries('schema ', released.schemas, current.schemas, (a, b) => http.compare(a, b, 'named')),
    ...compareEntries('schema ', { Problem: released.schemas['Problem'] }, current.schemas, (a, b) =>
      http.compare(a, b, 'output'),
    ),
    ...compareEntries('error code ', released.errorCodes, current.errorCodes, (a, b) => changed('status', a, b)),
    ...compareEntries('CORS headers ', released.corsHeaders, current.corsHeaders, (a, b) => missing('header', a, b)),
    ...compareEntries('message ', released.messages, current.messages, (a, b, name) =>
      name.startsWith('receive ')
        ? messages.compare(a, withSameOp(b, current), 'input')
        : messages.compare(a, b, 'output'),
    ),
    ...compareEntries('message schema ', released.messageSchemas, current.messageSchemas, (a, b) =>
      messages.compare(a, b, 'named'),
    ),
    ...compareEntries('command ', released.commands, current.commands, compareCommands),
    ...compareEntries('setting ', released.settings, current.settings, compareSettings),
    ...compareEntries('metric ', released.metrics, current.metrics, compareMetrics),
    ...compareEntries('event ', released.events, current.events, (a, b) => missing('field', a, b)),
    ...compareEntries('client export ', released.clientValues, current.clientValues, (a, b) =>
      client.compare(a, b, 'output'),
    ),
    ...compareEntries('client type ', released.clientTypes, current.clientTypes, (a, b) =>
      client.compare(a, b, 'named'),
    ),
  ]
  return [...new Set(breaks)]
}

/**
 * Returns the union of `message` and all request messages with the same `op`. The broker distinguishes requests by
 * `op`, but the document may describe the forms of one `op` as several messages.
 */
function withSameOp(message: Schema, { messages }: Surface): Schema {
  const op = message.properties?.['op']
  const forms = Object.entries(messages).filter(
    ([name, form]) => name.startsWith('receive ') && op !== undefined && Bun.deepEquals(form.properties?.['op'], op),
  )
  return { anyOf: [message, ...forms.map(([, form]) => form)] }
}

function compareEntries<Entry>(
  prefix: string,
  released: Record<string, Entry>,
  current: Record<string, Entry>,
  compare: (released: Entry, current: Entry, name: string) => string[],
): string[] {
  return Object.entries(released).flatMap(([name, entry]) =>
    under(prefix + name, name in current ? compare(entry, current[name], name) : [': was removed']),
  )
}

function compareOperations(released: Operation, current: Operation, schemas: SchemaComparison): string[] {
  const added = Object.entries(current.parameters).filter(
    ([name, { required }]) => required && !(name in released.parameters),
  )
  return [
    ...changed('operationId', released.operationId, current.operationId),
    ...compareEntries(' ', released.parameters, current.parameters, (a, b) => schemas.compareField(a, b, 'input')),
    ...added.map(([name]) => ` ${name}: is new and required`),
    ...(current.bodyRequired && !released.bodyRequired ? [' body: is now required'] : []),
    ...compareEntries(' body ', released.body, current.body, (a, b) => schemas.compare(a, b, 'input')),
    ...compareEntries(' response ', released.responses, current.responses, (before, after) => [
      ...compareEntries(' header ', before.headers, after.headers, (a, b) => schemas.compareField(a, b, 'output')),
      ...compareEntries(' ', before.body, after.body, (a, b) => schemas.compare(a, b, 'output')),
    ]),
    ...missing('status', released.errorStatuses, current.errorStatuses),
  ]
}

function compareCommands(released: Command, current: Command): string[] {
  const fewest = ({ arguments: all }: Command): number => all.filter((one) => one.startsWith('<')).length
  const most = ({ arguments: all }: Command): number => (all.some((one) => one.includes('...')) ? Infinity : all.length)
  return [
    ...(fewest(current) > fewest(released) ? [': requires more arguments'] : []),
    ...(most(current) < most(released) ? [': accepts fewer arguments'] : []),
    ...compareEntries(' ', released.options, current.options, (before, after) => [
      ...(after.value === 'optional' ? [] : changed('value', before.value, after.value)),
      ...(before.repeats && !after.repeats ? [': no longer repeats'] : []),
      ...(after.choices.length === 0 ? [] : missing('choice', before.choices, after.choices)),
    ]),
  ]
}

function compareSettings(released: Setting, current: Setting): string[] {
  const { range: before } = released
  const { range: after } = current
  const isNarrowed = before !== undefined && after !== undefined && (after[0] > before[0] || after[1] < before[1])
  return [
    ...changed('flag', released.flag, current.flag),
    ...changed('variable', released.variable, current.variable),
    ...(isNarrowed ? [`: range narrowed from ${before.join('..')} to ${after.join('..')}`] : []),
  ]
}

function compareMetrics(released: Metric, current: Metric): string[] {
  return [
    ...changed('type', released.type, current.type),
    ...missing('label', released.labels, current.labels),
    ...(released.served && !current.served ? [': is no longer served'] : []),
  ]
}

function changed(property: string, released: string | number, current: string | number): string[] {
  return released === current ? [] : [`: ${property} changed from ${released} to ${current}`]
}

function missing(kind: string, released: readonly string[], current: readonly string[]): string[] {
  return released.filter((one) => !current.includes(one)).map((one) => `: ${kind} ${one} was removed`)
}
