// The form for publishing a record. The request and its curl equivalent are built from the same draft. JSON is sent
// exactly as typed and is parsed only to report syntax errors.

import { useEffect, useState } from 'preact/hooks'
import type { Produced, Topic } from '../../../../../openapi/client/types.gen.ts'
import { recordsPath, withQuery } from '../api/address.ts'
import { ask, JSON_TYPE, type Sent } from '../api/ask.ts'
import { curlOf } from '../api/curl.ts'
import { type ShownRecord, textOf } from '../api/record.ts'
import { CodeLine } from '../parts/code-line.tsx'
import { dateTime, zoneName } from '../parts/format.ts'
import { Icon } from '../parts/icon.tsx'
import { Refusal } from '../parts/notice.tsx'
import { linkTo, linkWith } from '../place.ts'
import { linkToRecord } from './record-table.tsx'
import { tagsIn } from './record-tools.tsx'

interface Draft {
  readonly value: string
  readonly isJson: boolean
  readonly key: string
  readonly tags: string
  /** The target partition, or an empty string to let the key determine it. */
  readonly partition: string
  /** Record headers, one `name: value` pair per line. */
  readonly headers: string
  /** The delivery delay, such as `10m`, or an empty string for immediate delivery. */
  readonly delay: string
}

const EMPTY: Draft = { value: '', isJson: false, key: '', tags: '', partition: '', headers: '', delay: '' }

type Outcome = { kind: 'none' } | { kind: 'kept'; produced: Produced } | { kind: 'failed'; error: Error }

interface PublishPanelProps {
  readonly topic: Topic
  /** A record that prefills the form, or null for an empty form. */
  readonly draft: ShownRecord | null
  readonly onPublished: () => void
}

export function PublishPanel({ topic, draft: copied, onPublished }: PublishPanelProps) {
  const [draft, setDraft] = useState<Draft>(() => (copied === null ? EMPTY : draftOf(copied)))
  const [outcome, setOutcome] = useState<Outcome>({ kind: 'none' })
  useEffect(() => {
    if (copied !== null) setDraft(draftOf(copied))
  }, [copied])
  const change = (changed: Partial<Draft>): void => setDraft({ ...draft, ...changed })
  const [to, sent] = requestOf(topic.topic, draft)
  const fault = draft.isJson && draft.value !== '' ? jsonFault(draft.value) : null
  const publish = async (): Promise<void> => {
    if (draft.isJson && jsonFault(draft.value) !== null) return
    try {
      setOutcome({ kind: 'kept', produced: await ask<Produced>(to, sent) })
      onPublished()
    } catch (error) {
      setOutcome({ kind: 'failed', error: error as Error })
    }
  }
  return (
    <aside class="panel" aria-label="Publish">
      <header>
        <h2>Publish a record</h2>
        <a class="button quiet" href={linkWith({ publish: null })} aria-label="Close publish form">
          <Icon name="close" />
        </a>
      </header>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault()
          void publish()
        }}
        onKeyDown={(event) => {
          if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
          event.preventDefault()
          event.currentTarget.requestSubmit()
        }}
      >
        <div>
          <label for="publish-value">Value</label>
          <div class="segments" role="group" aria-label="Value format">
            <button type="button" aria-pressed={!draft.isJson} onClick={() => change({ isJson: false })}>
              Text
            </button>
            <button type="button" aria-pressed={draft.isJson} onClick={() => change({ isJson: true })}>
              JSON
            </button>
          </div>
          <textarea
            id="publish-value"
            ref={focusField}
            rows={7}
            spellcheck={false}
            value={draft.value}
            aria-invalid={fault !== null}
            aria-describedby="publish-fault"
            onInput={({ currentTarget }) => change({ value: currentTarget.value })}
          />
          <p id="publish-fault" class="bad">
            {fault !== null && `Invalid JSON: ${fault}`}
          </p>
        </div>
        <Line
          name="Key"
          hint="optional; determines the partition"
          value={draft.key}
          onInput={(key) => change({ key })}
        />
        <Line name="Tags" hint="vip, eu" value={draft.tags} onInput={(tags) => change({ tags })} />
        <details>
          <summary>Headers, partition, delay</summary>
          <div class="stack">
            <label>
              Headers
              <textarea
                rows={2}
                spellcheck={false}
                placeholder="source: console"
                value={draft.headers}
                onInput={({ currentTarget }) => change({ headers: currentTarget.value })}
              />
            </label>
            <label>
              Partition
              <select
                value={draft.partition}
                onChange={({ currentTarget }) => change({ partition: currentTarget.value })}
              >
                <option value="">automatic</option>
                {topic.partitions.map(({ partition }) => (
                  <option key={partition}>{partition}</option>
                ))}
              </select>
            </label>
            <Line name="Delay" hint="10m, 2h, 7d" value={draft.delay} onInput={(delay) => change({ delay })} />
          </div>
        </details>
        <button class="primary" title="Ctrl+Enter" disabled={draft.isJson && draft.value === ''}>
          Publish
        </button>
        <div role="status">{outcome.kind === 'kept' && <Kept produced={outcome.produced} />}</div>
        <Refusal error={outcome.kind === 'failed' ? outcome.error : null} />
      </form>
      <CodeLine text={curlOf(to, sent)} label="Equivalent curl command" />
    </aside>
  )
}

/**
 * Focuses a field when it mounts. The ref callback must be a stable function, or it would refocus the field on every
 * render.
 */
function focusField(field: HTMLElement | null): void {
  field?.focus()
}

interface LineProps {
  readonly name: string
  readonly hint: string
  readonly value: string
  readonly onInput: (value: string) => void
}

function Line({ name, hint, value, onInput }: LineProps) {
  return (
    <label>
      {name}
      <input
        placeholder={hint}
        autocomplete="off"
        spellcheck={false}
        value={value}
        onInput={({ currentTarget }) => onInput(currentTarget.value)}
      />
    </label>
  )
}

function Kept({ produced: { topic, partitions = [], scheduled = [] } }: { produced: Produced }) {
  return (
    <p class="good">
      {scheduled.map(({ id, deliverAt }) => (
        <a key={id} href={linkTo(['topics', topic, 'scheduled'])}>
          Scheduled for {dateTime(deliverAt).slice(0, -4)} {zoneName()}
        </a>
      ))}
      {partitions.map(({ partition, baseOffset }) => (
        <a key={partition} href={linkToRecord({ partition, offset: baseOffset })}>
          Published to partition {partition}, offset {baseOffset}
        </a>
      ))}
    </p>
  )
}

/**
 * Builds the publish request. JSON is sent in an envelope with the key and tags. Other text is sent as the body, with
 * the key and tags in the query.
 */
function requestOf(topic: string, draft: Draft): [to: string, sent: Sent] {
  const { value, isJson, key, partition, delay } = draft
  const tags = tagsIn(draft.tags)
  const to = recordsPath(topic, partition === '' ? null : Number(partition))
  const headers = headersIn(draft.headers)
  if (!isJson) {
    const sent = Object.fromEntries(Object.entries(headers).map(([name, text]) => [`naru-header-${name}`, text]))
    return [
      withQuery(to, { key, tags: tags.join(','), delay }),
      { method: 'POST', contentType: 'text/plain', body: value, headers: sent },
    ]
  }
  const members = [
    ...(key === '' ? [] : [`"key":${JSON.stringify(key)}`]),
    `"value":${value.trim()}`,
    ...(tags.length === 0 ? [] : [`"tags":${JSON.stringify(tags)}`]),
    ...(Object.keys(headers).length === 0 ? [] : [`"headers":${JSON.stringify(headers)}`]),
  ]
  return [withQuery(to, { delay }), { method: 'POST', contentType: JSON_TYPE, body: `{${members.join(',')}}` }]
}

function headersIn(text: string): Record<string, string> {
  const lines = text.split('\n').map((line) => /^([^:]+):(.*)$/.exec(line))
  return Object.fromEntries(lines.flatMap((line) => (line === null ? [] : [[line[1].trim(), line[2].trim()]])))
}

function draftOf(record: ShownRecord): Draft {
  const isJson = record.json !== undefined && !record.json.startsWith('"')
  const headers = Object.entries(record.headers ?? {}).map(([name, text]) => `${name}: ${text}`)
  return {
    ...EMPTY,
    value: textOf(record) ?? '',
    isJson,
    key: record.key ?? '',
    tags: (record.tags ?? []).join(', '),
    headers: headers.join('\n'),
  }
}

/** Returns the browser's syntax error message, or null if the text is valid JSON. */
function jsonFault(text: string): string | null {
  try {
    JSON.parse(text)
    return null
  } catch (error) {
    return (error as Error).message
  }
}
