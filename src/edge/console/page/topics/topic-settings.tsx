// Shows a topic's effective settings with their explanations and sources. The edit dialog shows the equivalent request
// before the change is saved.

import { useState } from 'preact/hooks'
import type { Topic } from '../../../../../openapi/client/types.gen.ts'
import { appliedConfigOf } from '../../../../core/foundation/base/index.ts'
import { describeTopicSettings } from '../../setting-descriptions.ts' with { type: 'macro' }
import { isAllowedOnTopic } from '../api/access.ts'
import { apiPath } from '../api/urls.ts'
import { fetchJson, sendJson } from '../api/request.ts'
import { buildCurlCommand, buildJsonCurlCommand } from '../api/curl.ts'
import { ConfirmDialog } from '../parts/confirm.tsx'
import { FormDialog } from '../parts/form-dialog.tsx'
import { FormField } from '../parts/form-field.tsx'
import { formatBytes, formatCountWithNoun, formatExactDuration } from '../parts/format.ts'
import { MessageText } from '../parts/message-text.tsx'
import { SettingList } from '../parts/setting-list.tsx'
import { navigateTo, buildRouteLink } from '../router.ts'
import { TopicUseList } from './topic-uses.tsx'
import { amountKindOf, describeAmount, parseSettingAmount, spellAmount } from '../parts/typed-input.ts'
import { explainRetention } from './retention-loss.ts'

interface Setting {
  readonly name: string
  readonly value: number | string
  readonly source: string
  readonly explanation: string
  /** The allowed values, or an empty list if the setting is numeric. */
  readonly choices: readonly string[]
}

const DESCRIPTIONS = describeTopicSettings()
const SOURCES: Readonly<Record<string, string>> = {
  topic: 'topic override',
  broker: 'broker setting',
  default: 'default',
}

export function TopicSettingsTab({ topic, onChange }: { topic: Topic; onChange: () => void }) {
  const [changed, setChanged] = useState<Setting | null>(null)
  const [isDeleting, setDeleting] = useState(false)
  const [warnings, setWarnings] = useState<readonly string[]>([])
  const mayAlter = isAllowedOnTopic('alter', topic.topic)
  const settings = Object.entries(appliedConfigOf(topic)).map(([name, { value, source }]): Setting => ({
    name,
    value,
    source,
    explanation: DESCRIPTIONS[name]?.explanation ?? '',
    choices: DESCRIPTIONS[name]?.choices ?? [],
  }))
  return (
    <div>
      {warnings.map((warning) => (
        <p key={warning} class="notice warn" role="alert">
          <MessageText text={warning} />
        </p>
      ))}
      <TopicUseList topic={topic.topic} />
      <SettingList
        settings={settings.map((setting) => ({
          ...setting,
          value: formatSettingValue(setting),
          source: SOURCES[setting.source],
          onEdit: mayAlter ? () => setChanged(setting) : null,
        }))}
      />
      {isAllowedOnTopic('delete', topic.topic) && (
        <p class="after">
          <button type="button" class="danger quiet" onClick={() => setDeleting(true)}>
            Delete topic…
          </button>
        </p>
      )}
      {changed !== null && (
        <EditSettingDialog
          topic={topic.topic}
          setting={changed}
          onClose={() => setChanged(null)}
          onChanged={(altered) => {
            setWarnings(altered.warnings ?? [])
            setChanged(null)
            onChange()
          }}
        />
      )}
      {isDeleting && <DeleteTopicDialog topic={topic} onClose={() => setDeleting(false)} />}
    </div>
  )
}

/** Formats a setting according to the unit in its name.  */
function formatSettingValue({ name, value }: Setting): string {
  if (typeof value === 'string') return value
  if (value === -1) return 'no limit'
  if (name.endsWith('Ms') || name.endsWith('MsMax')) return formatExactDuration(value)
  return name.includes('Bytes') ? formatBytes(value) : String(value)
}

interface EditSettingDialogProps {
  readonly topic: string
  readonly setting: Setting
  readonly onClose: () => void
  readonly onChanged: (altered: Topic) => void
}

/** A dialog that edits one setting. An empty value resets the setting to its default. */
function EditSettingDialog({ topic, setting, onClose, onChanged }: EditSettingDialogProps) {
  const { name, value, explanation, choices } = setting
  const kind = amountKindOf(name)
  const [text, setText] = useState(kind === undefined ? String(value) : spellAmount(kind, Number(value)))
  const amount = kind === undefined ? Number(text) : parseSettingAmount(kind, text)
  const given = text === '' || amount instanceof Error ? null : typeof value === 'number' ? amount : text
  const to = apiPath`v1/topics/${topic}`
  const body = { config: { [name]: given } }
  const submit = async (): Promise<void> => {
    onChanged(await sendJson<Topic>('PATCH', to, body))
  }
  return (
    <FormDialog
      title={`Edit ${name}`}
      button="Save"
      curl={buildJsonCurlCommand('PATCH', to, body)}
      change={['PATCH', to, body]}
      explainEffects={(effects) => explainRetention(topic, setting, given, effects)}
      onSubmit={submit}
      onClose={onClose}
    >
      <FormField
        label={name}
        name={name}
        reading={kind && describeAmount(kind, amount)}
        hint={choices.length > 0 ? explanation : `${explanation} Leave empty to use the default.`}
        choices={
          choices.length > 0
            ? { ...Object.fromEntries(choices.map((one) => [one, one])), '': 'Use the default' }
            : undefined
        }
        pattern={typeof value === 'number' && kind === undefined ? '-?[0-9]*' : undefined}
        value={text}
        onChange={setText}
      />
    </FormDialog>
  )
}

function countRecords({ partitions }: Topic): number {
  return partitions.reduce(
    (sum, { logStartOffset, highWatermark }) => sum + (highWatermark ?? 0) - (logStartOffset ?? 0),
    0,
  )
}

function DeleteTopicDialog({ topic, onClose }: { topic: Topic; onClose: () => void }) {
  const to = apiPath`v1/topics/${topic.topic}`
  const [recounted, setRecounted] = useState(0)
  const records = Math.max(countRecords(topic), recounted)
  const recount = async (): Promise<boolean> => {
    const latest = countRecords(await fetchJson<Topic>(to))
    setRecounted(latest)
    // A busy topic always has a few more.
    return latest > 2 * records
  }
  return (
    <ConfirmDialog
      title={`Delete topic ${topic.topic}`}
      name={topic.topic}
      button="Delete topic"
      deletes={[to]}
      recount={recount}
      curl={buildCurlCommand(to, { method: 'DELETE' })}
      act={async () => {
        await sendJson('DELETE', to)
        navigateTo(buildRouteLink(['topics']))
      }}
      onClose={onClose}
    >
      <p>
        This permanently deletes the topic, its queues and <strong>{formatCountWithNoun(records, 'record')}</strong>.
      </p>
      {(topic.config.protected?.value ?? 'off') !== 'off' && (
        <p class="notice bad">This topic is protected from deletion. First turn its setting “protected” off.</p>
      )}
    </ConfirmDialog>
  )
}
