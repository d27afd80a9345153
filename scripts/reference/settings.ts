// The reference pages for the settings of the server, of topics and of queues.

import { TOPIC_SETTINGS } from '../../src/core/cluster/index.ts'
import { flagOf, SETTINGS, variableOf } from '../../src/edge/config.ts'
import { openApiText, routes } from '../../src/edge/server/index.ts'
import { amount, blocks, code, sentence, table } from './markdown.ts'

interface OpenApiDocument {
  components: { schemas: Record<string, { properties: Record<string, { description: string }> }> }
}

export function serverSettingsPage(): string {
  const sections = Object.entries(SETTINGS).map(([name, setting]) => {
    const { argument, about } = setting
    const range =
      'bounds' in setting ? `${amount(setting.bounds.min, argument)} to ${amount(setting.bounds.max, argument)}` : ''
    const fallback =
      typeof setting.default === 'number' ? amount(setting.default, argument) : code(String(setting.default))
    return blocks(
      `## ${flagOf(name).slice(2)}`,
      [`${flagOf(name)} <${argument}>`, variableOf(name), `"${name}"`].map(code).join(' · '),
      [sentence(about), fallback && `Default: ${fallback}.`, range && `Range: ${range}.`].join(' ').trim(),
    )
  })
  return blocks(
    '# Server settings',
    'Each setting of `naru serve` is listed with its flag, its environment variable and its key in the JSON file passed with ' +
      '`--config`. A flag overrides the environment, and the environment overrides the file.',
    ...sections,
  )
}

export function topicAndQueueSettingsPage(): string {
  const topicRows = Object.entries(TOPIC_SETTINGS).map(([name, setting]) => {
    if (setting.kind === 'choice') {
      return [code(name), code(setting.default), setting.choices.map(code).join(', '), sentence(setting.about)]
    }
    const { unit, min, max, orNone, about } = setting
    const range = `${amount(min, unit)} to ${amount(max, unit)}${orNone ? ', or -1' : ''}`
    return [code(name), amount(setting.default, unit), range, sentence(about)]
  })
  const { properties } = (JSON.parse(openApiText(routes)) as OpenApiDocument).components.schemas['QueuePut']
  const queueRows = Object.entries(properties).map(([name, { description }]) => [code(name), description])
  return blocks(
    '# Topic and queue settings',
    '## Topic settings',
    'Pass these settings in `config` when you create a topic with `PUT /v1/topics/{topic}` or change it with `PATCH`. ' +
      '`naru serve --topic-defaults` changes the defaults.',
    table(['Setting', 'Default', 'Values', 'Meaning'], topicRows),
    '## Queue settings',
    'Pass these settings in the body of `PUT /v1/topics/{topic}/queues/{queue}`.',
    table(['Setting', 'Meaning'], queueRows),
  )
}
