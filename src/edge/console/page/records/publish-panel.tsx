// The form for publishing a record. The request and its curl equivalent are built from the same draft. JSON is sent
// exactly as typed and is parsed only to report syntax errors.

import { useEffect, useState } from 'preact/hooks'
import type { Produced, Topic } from '../../../../../openapi/client/types.gen.ts'
import { recordsPath, withQueryParams } from '../api/urls.ts'
import { fetchJson, JSON_TYPE, type ApiRequestOptions } from '../api/request.ts'
import { buildCurlCommand } from '../api/curl.ts'
import { type ConsoleRecord, recordValueText } from '../api/record.ts'
import { CodeSnippet } from '../parts/code-line.tsx'
import { formatDateTime, timeZoneLabel } from '../parts/format.ts'
import { Icon } from '../parts/icon.tsx'
import { ErrorNotice } from '../parts/notice.tsx'
import { buildRouteLink, linkWithQuery } from '../router.ts'
import { linkToRecord } from './record-table.tsx'
import { parseTagList } from './record-toolbar.tsx'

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
  readonly draft: ConsoleRecord | null
  readonly onPublished: () => void
}

export function PublishPanel({ topic, draft: copied, onPublished }: PublishPanelProps) {
  const [draft, setDraft] = useState<Draft>(() => (copied === null ? EMPTY : draftOf(copied)))
  const [outcome, setOutcome] = useState<Outcome>({ kind: 'none' })
  useEffect(() => {
    if (copied !== null) setDraft(draftOf(copied))
  }, [copied])
  const change = (changed: Partial<Draft>): void => setDraft({ ...draft, ...changed })
  const [to, sent] = buildPublishRequest(topic.topic, draft)
  const syntaxError = draft.isJson && draft.value !== '' ? jsonSyntaxError(draft.value) : null
  const publish = async (): Promise<void> => {
    if (draft.isJson && jsonSyntaxError(draft.value) !== null) return
    try {
      setOutcome({ kind: 'kept', produced: await fetchJson<Produced>(to, sent) })
      onPublished()
    } catch (error) {
      setOutcome({ kind: 'failed', error: error as Error })
    }
  }
  return (
    <aside class="panel" aria-label="Publish">
      <header>
        <h2>Publish a record</h2>
        <a class="button quiet" href={linkWithQuery({ publish: null })} aria-label="Close publish form">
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
            aria-invalid={syntaxError !== null}
            aria-describedby="publish-fault"
            onInput={({ currentTarget }) => change({ value: currentTarget.value })}
          />
          <p id="publish-fault" class="bad">
            {syntaxError !== null && `Invalid JSON: ${syntaxError}`}
          </p>
        </div>
        <FormField
          name="Key"
          hint="optional; determines the partition"
          value={draft.key}
          onInput={(key) => change({ key })}
        />
        <FormField name="Tags" hint="vip, eu" value={draft.tags} onInput={(tags) => change({ tags })} />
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
            <FormField name="Delay" hint="10m, 2h, 7d" value={draft.delay} onInput={(delay) => change({ delay })} />
          </div>
        </details>
        <button class="primary" title="Ctrl+Enter" disabled={draft.isJson && draft.value === ''}>
          Publish
        </button>
        <div role="status">{outcome.kind === 'kept' && <PublishResult produced={outcome.produced} />}</div>
        <ErrorNotice error={outcome.kind === 'failed' ? outcome.error : null} />
      </form>
      <CodeSnippet text={buildCurlCommand(to, sent)} label="Equivalent curl command" />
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

interface FormFieldProps {
  readonly name: string
  readonly hint: string
  readonly value: string
  readonly onInput: (value: string) => void
}

function FormField({ name, hint, value, onInput }: FormFieldProps) {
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

function PublishResult({ produced: { topic, partitions = [], scheduled = [] } }: { produced: Produced }) {
  return (
    <p class="good">
      {scheduled.map(({ id, deliverAt }) => (
        <a key={id} href={buildRouteLink(['topics', topic, 'scheduled'])}>
          Scheduled for {formatDateTime(deliverAt).slice(0, -4)} {timeZoneLabel()}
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
function buildPublishRequest(topic: string, draft: Draft): [to: string, sent: ApiRequestOptions] {
  const { value, isJson, key, partition, delay } = draft
  const tags = parseTagList(draft.tags)
  const to = recordsPath(topic, partition === '' ? null : Number(partition))
  const headers = parseHeaders(draft.headers)
  if (!isJson) {
    const sent = Object.fromEntries(Object.entries(headers).map(([name, text]) => [`naru-header-${name}`, text]))
    return [
      withQueryParams(to, { key, tags: tags.join(','), delay }),
      { method: 'POST', contentType: 'text/plain', body: value, headers: sent },
    ]
  }
  const members = [
    ...(key === '' ? [] : [`"key":${JSON.stringify(key)}`]),
    `"value":${value.trim()}`,
    ...(tags.length === 0 ? [] : [`"tags":${JSON.stringify(tags)}`]),
    ...(Object.keys(headers).length === 0 ? [] : [`"headers":${JSON.stringify(headers)}`]),
  ]
  return [withQueryParams(to, { delay }), { method: 'POST', contentType: JSON_TYPE, body: `{${members.join(',')}}` }]
}

function parseHeaders(text: string): Record<string, string> {
  const lines = text.split('\n').map((line) => /^([^:]+):(.*)$/.exec(line))
  return Object.fromEntries(lines.flatMap((line) => (line === null ? [] : [[line[1].trim(), line[2].trim()]])))
}

function draftOf(record: ConsoleRecord): Draft {
  const isJson = record.json !== undefined && !record.json.startsWith('"')
  const headers = Object.entries(record.headers ?? {}).map(([name, text]) => `${name}: ${text}`)
  return {
    ...EMPTY,
    value: recordValueText(record) ?? '',
    isJson,
    key: record.key ?? '',
    tags: (record.tags ?? []).join(', '),
    headers: headers.join('\n'),
  }
}

/** Returns the browser's syntax error message, or null if the text is valid JSON. */
function jsonSyntaxError(text: string): string | null {
  try {
    JSON.parse(text)
    return null
  } catch (error) {
    return (error as Error).message
  }
}
