// Derives the request fields, the response fields and the response values of a table of queue or push settings.

import { z } from '@hono/zod-openapi'
import { limits } from '../../../core/foundation/base/index.ts'
import type { QueueSetting, SettingTable, SettingValues } from '../../../core/services/queues/index.ts'
import { TopicNameSchema } from '../schemas/topics.ts'

type RequestFields<Table extends SettingTable> = {
  [Name in keyof Table as Table[Name] extends { access: 'read-only' } ? never : Name]: z.ZodOptional<
    z.ZodType<SettingValues<Table>[Name]>
  >
}

type ResponseFields<Table extends SettingTable> = {
  [Name in keyof Table]: Table[Name]['kind'] extends 'topic'
    ? z.ZodOptional<z.ZodType<string | null>>
    : z.ZodType<Table[Name]['kind'] extends 'time' ? string | null : SettingValues<Table>[Name]>
}

const Time = z.iso.datetime({ offset: true })
const TimeAsMs = Time.transform(Date.parse).pipe(z.int().min(limits.TIMESTAMP_MS_MIN).max(limits.TIMESTAMP_MS_MAX))

/** Returns the schema of a setting's value. Only requests have bounds. */
function valueSchema(setting: QueueSetting, isRequest: boolean): z.ZodType {
  if (setting.kind === 'boolean') return z.boolean()
  if (setting.kind === 'choice') return z.enum(setting.choices)
  if (!('min' in setting)) return setting.kind === 'topic' ? TopicNameSchema : isRequest ? TimeAsMs : Time
  const item = setting.kind === 'strings' ? z.string() : setting.kind === 'number' ? z.number() : z.int()
  const bounded = isRequest ? item.min(setting.min).max(setting.max) : item
  if (!('itemsMax' in setting)) return bounded
  return isRequest ? z.array(bounded).max(setting.itemsMax) : z.array(bounded)
}

function fieldSchema(setting: QueueSetting, isRequest: boolean): z.ZodType {
  const value = valueSchema(setting, isRequest)
  return setting.default === null ? value.nullable() : value
}

function describeWithDefault({ about, default: value }: QueueSetting): string {
  if (value === null || String(value) === '' || about.includes('(the default)')) return about
  const text = typeof value === 'object' ? `[${value.join(', ')}]` : typeof value === 'string' ? `\`${value}\`` : value
  return `${about} Defaults to ${text}.`
}

export function settingRequestFields<Table extends SettingTable>(table: Table): RequestFields<Table> {
  const fields = Object.entries(table)
    .filter(([, setting]) => setting.access !== 'read-only')
    .map(([name, setting]) => [name, fieldSchema(setting, true).optional().describe(describeWithDefault(setting))])
  return Object.fromEntries(fields) as RequestFields<Table>
}

/** Returns the response fields. The topic names come last, and are optional. */
export function settingResponseFields<Table extends SettingTable>(table: Table): ResponseFields<Table> {
  const fields = Object.entries(table)
    .sort(([, a], [, b]) => Number(a.kind === 'topic') - Number(b.kind === 'topic'))
    .map(([name, setting]) => {
      const [field, about] = [fieldSchema(setting, false), setting.summary ?? setting.about]
      if (setting.kind !== 'topic') return [name, field.describe(about)]
      return [name, field.optional().describe(`${about} Omitted if the caller is not allowed to describe that topic.`)]
    })
  return Object.fromEntries(fields) as ResponseFields<Table>
}

/** Returns the values for a response. A topic name is omitted unless `isTopicVisible` allows the caller to see it. */
export function settingsView<Table extends SettingTable>(
  table: Table,
  values: SettingValues<Table>,
  isTopicVisible: (topic: string) => boolean,
): z.output<z.ZodObject<ResponseFields<Table>>> {
  const view: Record<string, unknown> = {}
  for (const [name, { kind }] of Object.entries(table)) {
    const value: unknown = values[name]
    if (kind === 'topic' && typeof value === 'string' && !isTopicVisible(value)) continue
    view[name] = kind === 'time' && typeof value === 'number' ? new Date(value).toISOString() : value
  }
  return view as z.output<z.ZodObject<ResponseFields<Table>>>
}
