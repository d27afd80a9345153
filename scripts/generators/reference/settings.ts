// The reference pages for the settings of the server, of topics and of queues.

import { resolveTopicConfig, TOPIC_SETTINGS, type TopicConfigKey } from '../../../src/core/cluster/metadata/index.ts'
import { GUARDS } from '../../../src/edge/cli/apply/guards.ts'
import { settingFlagName, SETTINGS, settingEnvVarName } from '../../../src/edge/config.ts'
import { routes } from '../../../src/edge/server/index.ts'
import { generateOpenApiDocument } from '../openapi/openapi-document.ts'
import { formatWithUnit, joinMarkdownBlocks, inlineCode, toMarkdownSentence, markdownTable } from './markdown.ts'

interface OpenApiDocument {
  components: { schemas: Record<string, { properties: Record<string, { description: string }> }> }
}

export function renderServerSettingsPage(): string {
  const sections = Object.entries(SETTINGS).map(([name, setting]) => {
    const { argument, about } = setting
    const range =
      'bounds' in setting
        ? `${formatWithUnit(setting.bounds.min, argument)} to ${formatWithUnit(setting.bounds.max, argument)}`
        : ''
    const fallback =
      typeof setting.default === 'number'
        ? formatWithUnit(setting.default, argument)
        : inlineCode(String(setting.default))
    return joinMarkdownBlocks(
      `## ${settingFlagName(name).slice(2)}`,
      [`${settingFlagName(name)} <${argument}>`, settingEnvVarName(name), `"${name}"`].map(inlineCode).join(' · '),
      [toMarkdownSentence(about), fallback && `Default: ${fallback}.`, range && `Range: ${range}.`].join(' ').trim(),
    )
  })
  return joinMarkdownBlocks(
    '# Server settings',
    'Each setting of `naru serve` is listed with its flag, its environment variable and its key in the JSON file passed with ' +
      '`--config`. A flag overrides the environment, and the environment overrides the file.',
    ...sections,
  )
}

function nameOf(kind: 'topic' | 'queue', name: string): string {
  return `${inlineCode(name)}${GUARDS[kind].includes(name) ? ' †' : ''}`
}

export function renderTopicAndQueueSettingsPage(): string {
  // A new topic derives some defaults, such as that of `keep`, so they can differ from the declared ones.
  const defaults = resolveTopicConfig({ inherited: {} }).config
  const topicRows = Object.entries(TOPIC_SETTINGS).map(([name, setting]) => {
    if (setting.kind === 'choice') {
      return [
        nameOf('topic', name),
        inlineCode(String(defaults[name as TopicConfigKey])),
        setting.choices.map(inlineCode).join(', '),
        toMarkdownSentence(setting.about),
      ]
    }
    const { unit, min, max, orNone, about } = setting
    const range = `${formatWithUnit(min, unit)} to ${formatWithUnit(max, unit)}${orNone ? ', or -1' : ''}`
    return [nameOf('topic', name), formatWithUnit(setting.default, unit), range, toMarkdownSentence(about)]
  })
  const { properties } = (JSON.parse(generateOpenApiDocument(routes)) as OpenApiDocument).components.schemas['QueuePut']
  const queueRows = Object.entries(properties).map(([name, { description }]) => [nameOf('queue', name), description])
  return joinMarkdownBlocks(
    '# Topic and queue settings',
    'A setting marked † guards data, order or access, and keeps its value if a [manifest](manifest-rules.md#omitted-settings) omits it.',
    '## Topic settings',
    'Pass these settings in `config` when you create a topic with `PUT /v1/topics/{topic}` or change it with `PATCH`. ' +
      '`naru serve --topic-defaults` changes the defaults.',
    markdownTable(['Setting', 'Default', 'Values', 'Meaning'], topicRows),
    '## Queue settings',
    'Pass these settings in the body of `PUT /v1/topics/{topic}/queues/{queue}`.',
    markdownTable(['Setting', 'Meaning'], queueRows),
    '## Effects of a change',
    'The response to a change of a topic or queue lists its `effects` on those who use the topic, and repeats their ' +
      'messages in `warnings`. An effect `deletes`, `stops`, `reorders`, `repeats`, `exposes` or `weakens`, or is a harmless ' +
      '`note`. The uses can change at any time, so an effect never makes the broker refuse a request.',
    markdownTable(
      ['Where', 'What happens'],
      [
        [
          '`?dryRun=true`, `--dry-run`, or `{ dryRun: true }` in `Admin`',
          'Changes nothing, and also lists the effects that the request implies. It needs the permissions of the change',
        ],
        ['`--strict` or `NARU_STRICT=true`', 'Every harmful effect needs a confirmation or `--yes`'],
        ['A terminal without `--strict`', 'Prints the effects first, and continues'],
        ['The console', 'Shows the harmful effects and asks'],
        [
          'Kafka, SQS, and a restart with other `--topic-defaults`',
          'The broker logs `harmful-change`. If a known use is affected, the health report has that notice for an hour',
        ],
        [
          '`naru topic describe` on a terminal or with `--json`, `GET /v1/topics/{topic}/uses`',
          'Lists who uses the topic',
        ],
      ],
    ),
    '`--strict` and `NARU_STRICT` cover `naru apply`, the `naru topic` commands `create`, `alter`, `resize`, `grow`, ' +
      '`retire`, `trim` and `delete`, and the `naru queue` commands `create`, `order`, `push`, `stop-push`, `purge` and ' +
      '`delete`. **They do not guard any other command.** The commands for groups, keys, schedules and webhooks, and ' +
      '`naru queue discard`, behave the same with and without `NARU_STRICT`.',
    'An idle queue or group counts as a use, because its work can arrive after the change. ' +
      'Names that the caller may not list are omitted. If a broker does not answer in time, ' +
      'the plan has the effect `uses-unknown`. A dry run does not check capacity limits.',
  )
}
