// Reads a manifest and its secrets, and applies the API's validation rules that do not depend on a cluster.

import { readFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { isInternalName, stringifyRequest } from '../../../core/foundation/base/index.ts'
import { checkTopicConfig } from '../../../core/cluster/metadata/index.ts'
import { parsePushTarget } from '../../operations/index.ts'
import { QueuePutRequestSchema, parseStartParameter, Problem, validateWithSchema } from '../../wire/index.ts'
import { parseCronBody } from '../../frontends/api/schedules/index.ts'
import { parseWebhookSettings, PutWebhookRequestSchema } from '../../frontends/api/webhooks/index.ts'
import { bunCodec, cachingCronEvaluator, readTextFile } from '../../host/index.ts'
import { CommandError, EXIT_CODES } from '../output.ts'
import { groupOf, HIDDEN, mapValues, type Resource, RESOURCE_KINDS, type Settings, withDefaults } from './resources.ts'
import { jobQueueEntryOf, listJobQueueResources } from './job-queues.ts'
import { hasPinnedRetention } from './pinned-retention.ts'
import { type Manifest, ManifestSchema, type SecretSource } from './schema.ts'
import { expandShorthands } from './shorthands.ts'
import { type ParsedText, parseManifestText } from './yaml-text.ts'

/** Returns the value of a secret, or a problem for the field at `pointer`. */
type SecretReader = (source: unknown, pointer: string) => string | Problem

/** Valid values that replace missing secrets while the other settings are validated. They are never sent. */
const PLACEHOLDERS = { url: 'https://hidden.invalid/', secret: `whsec_${'A'.repeat(32)}` }

/** Returns the declared resources with their defaults, in creation order. Throws an error that lists invalid entries. */
export function readManifest(file: string, onMissingSecret?: (message: string) => void): Resource[] {
  const read: SecretReader = (source, pointer) => {
    const value = readSecret(source, pointer, dirname(file))
    if (onMissingSecret === undefined || typeof source === 'string' || !(value instanceof Problem)) return value
    onMissingSecret(`only a dry run works without this secret: ${value.detail}`)
    return pointer === '/push/url' ? PLACEHOLDERS.url : PLACEHOLDERS.secret
  }
  const text = readText(file)
  const manifest = validateWithSchema(ManifestSchema, expandShorthands(text.value ?? {}))
  if (manifest instanceof Problem) throw invalidManifestError(file, formatErrors(manifest, [], text))
  const errors = checkSections(manifest, text)
  const resources = listResources(manifest).map((resource) => {
    const { kind, topic, name } = resource
    const settings = parseResource(resource, read)
    const pin = kind === 'topic' && hasPinnedRetention(text.value as Manifest, topic) && { hasPinnedRetention: true }
    if (!(settings instanceof Problem)) return withDefaults({ ...resource, ...pin, settings, given: resource.settings })
    const entry =
      resource.hasOneName === true
        ? jobQueueEntryOf(resource)
        : ['topics', topic, ...(kind === 'topic' ? [] : [`${kind}s`, name])]
    errors.push(...formatErrors(settings, entry, text))
    return resource
  })
  if (errors.length > 0) throw invalidManifestError(file, errors)
  return resources
}

function checkSections({ topics, queues }: Manifest, text: ParsedText): string[] {
  if (topics === undefined && queues === undefined)
    return formatErrors(Problem.at('/topics', 'this field is required, unless the manifest has queues'), [], text)
  const twice = Problem.at('', 'the name is also a topic. Declare the queue under that topic, or remove the topic.')
  const names = Object.keys(queues ?? {}).filter((name) => Object.hasOwn(topics ?? {}, name))
  return names.flatMap((name) => formatErrors(twice, ['queues', name], text))
}

function invalidManifestError(file: string, errors: readonly string[]): CommandError {
  return new CommandError(`cannot use ${file}; nothing was changed:\n  ${errors.join('\n  ')}`, EXIT_CODES.settings)
}

function readText(file: string): ParsedText {
  try {
    return parseManifestText(readFileSync(file === '-' ? 0 : file), /\.json$/i.test(file))
  } catch (error) {
    throw invalidManifestError(file, [(error as Error).message])
  }
}

function formatErrors({ numbers, detail }: Problem, entry: readonly string[], text: ParsedText): string[] {
  const errors = numbers['errors'] as { pointer: string; message: string }[] | undefined
  return (errors ?? [{ pointer: '', message: detail }]).map(({ pointer, message }) => {
    const path = [...entry, ...pointer.split('/').slice(1)]
    return `line ${text.lineOf(path)}: ${path.join('/') || 'the file'}: ${message}`
  })
}

function listResources({ topics = {}, queues = {} }: Manifest): Resource[] {
  const jobQueues = Object.entries(queues).flatMap(([name, entry]) => listJobQueueResources(name, entry))
  // The deletion of such a queue takes only the topics that are younger than its own.
  const resources = [...jobQueues, ...listTopicResources(topics)]
  return RESOURCE_KINDS.flatMap((kind) => resources.filter((resource) => resource.kind === kind))
}

function listTopicResources(topics: NonNullable<Manifest['topics']>): Resource[] {
  return RESOURCE_KINDS.flatMap((kind) =>
    Object.entries(topics).flatMap(([topic, entry]): Resource[] => {
      const { queues, webhooks, schedules, config, ...layout } = entry ?? {}
      if (kind === 'topic') return [{ kind, topic, name: topic, settings: { ...layout, config: config ?? {} } }]
      const entries = { queue: queues, webhook: webhooks, schedule: schedules }[kind] ?? {}
      return Object.entries<Settings | null>(entries).map(([name, given]) => ({
        kind,
        topic,
        name,
        settings: given ?? {},
      }))
    }),
  )
}

/** Returns the settings with their secrets, spelled as the broker stores them. */
function parseResource({ kind, topic, settings }: Resource, read: SecretReader): Settings | Problem {
  switch (kind) {
    case 'topic':
      return isInternalName(topic) ? Problem.at('', 'this name is reserved for internal topics') : parseTopic(settings)
    case 'queue':
      return parseQueue(settings, read)
    case 'webhook':
      return parseWebhook(settings, read)
    case 'schedule':
      return parseSchedule({ ...settings, topic })
  }
}

function parseTopic(settings: Settings): Settings | Problem {
  const { patch: config, errors } = checkTopicConfig(groupOf(settings, 'config')!, '/config', true)
  return errors.length > 0 ? Problem.ofErrors(errors) : { ...settings, config }
}

function parseQueue(settings: Settings, read: SecretReader): Settings | Problem {
  const from = parseStartParameter((settings['from'] ?? 'earliest') as string, Date.now(), false, 'from')
  if (from instanceof Problem) return from
  const push = groupOf(settings, 'push')
  if (push === null) return settings
  const url = read(push['url'], '/push/url')
  const headers = mapValues(groupOf(push, 'headers') ?? {}, (source, name) => read(source, `/push/headers/${name}`))
  const given =
    [url, ...Object.values(headers)].find((value) => value instanceof Problem) ??
    validateWithSchema(QueuePutRequestSchema, { push: { ...push, url, headers } })
  const target = given instanceof Problem ? given : parsePushTarget(given.push!)
  if (target instanceof Problem) return target
  const parsedHeaders = Object.fromEntries(target.headers!.map(({ name, value }) => [name, value]))
  return { ...settings, push: { ...push, url: url === PLACEHOLDERS.url ? HIDDEN : target.url, headers: parsedHeaders } }
}

function parseWebhook(settings: Settings, read: SecretReader): Settings | Problem {
  const verify = groupOf(settings, 'verify')
  const secret = verify?.['secret'] === undefined ? undefined : read(verify['secret'], '/verify/secret')
  if (secret instanceof Problem) return secret
  const given = validateWithSchema(PutWebhookRequestSchema, {
    ...settings,
    ...(secret !== undefined && { verify: { ...verify, secret } }),
  })
  return given instanceof Problem ? given : parseWebhookSettings(given)
}

function parseSchedule(settings: Settings): Settings | Problem {
  const { paused: _, ...body } = settings
  const parsed = parseCronBody(Buffer.from(stringifyRequest(body)), bunCodec)
  if (parsed instanceof Problem) return parsed
  const error = cachingCronEvaluator.validate(parsed.rule.cron ?? '* * * * *', parsed.rule.timeZone)
  return error === null ? (parsed.readRecord({ add() {} }) ?? settings) : Problem.at(`/${error.of}`, error.message)
}

function readSecret(given: unknown, pointer: string, folder: string): string | Problem {
  const source = given as SecretSource
  if (typeof source === 'string')
    return source.includes('${') ? Problem.at(pointer, 'variables are not expanded. Write {env: NAME}.') : source
  if ('env' in source)
    return process.env[source.env]?.trim() || Problem.at(pointer, `the environment variable ${source.env} is not set`)
  try {
    return readTextFile(resolve(folder, source.file)).trim() || Problem.at(pointer, `${source.file} is empty`)
  } catch (error) {
    return Problem.at(pointer, (error as Error).message)
  }
}
