// The Connect tab of a topic, with code snippets that already contain the topic name and the broker's URL.

import { toAbsoluteUrl, apiPath } from '../api/urls.ts'
import { buildStreamingCurlCommand, buildCurlCommand } from '../api/curl.ts'
import { CodeSnippet } from '../parts/code-line.tsx'

interface Snippet {
  readonly title: string
  readonly text: string
}

export function ConnectionExamples({ topic }: { topic: string }) {
  return (
    <div class="ways">
      {buildSnippets(topic).map(({ title, text }) => (
        <section key={title}>
          <h2>{title}</h2>
          <CodeSnippet text={text} label={title} />
        </section>
      ))}
      <p>
        For more examples and all options, see the <a href="docs/manual">documentation</a> and the{' '}
        <a href="docs">API reference</a>.
      </p>
    </div>
  )
}

function buildSnippets(topic: string): readonly Snippet[] {
  const records = apiPath`v1/topics/${topic}/records`
  const member = apiPath`v1/groups/billing/members/worker-1`
  const stream = toAbsoluteUrl(`${records}/stream`)
  return [
    {
      title: 'Publish a record',
      text: buildCurlCommand(records, { method: 'POST', contentType: 'text/plain', body: 'hello' }),
    },
    { title: 'Read from the beginning', text: buildCurlCommand(records) },
    { title: 'Stream new records', text: buildStreamingCurlCommand(`${records}?from=latest&follow=true`) },
    {
      title: 'Consume in a consumer group',
      text: [
        `curl --json '{"topics":["${topic}"]}' -X PUT ${toAbsoluteUrl(member)}`,
        `curl -X POST '${toAbsoluteUrl(member)}/poll?wait=30s'`,
      ].join('\n'),
    },
    {
      title: 'Subscribe from a web page',
      text: [
        `const events = new EventSource('${stream}?from=latest')`,
        "events.addEventListener('records', ({ data }) => console.log(JSON.parse(data).records))",
      ].join('\n'),
    },
    {
      title: 'Read from Python',
      text: [
        'import json, urllib.request',
        `with urllib.request.urlopen('${toAbsoluteUrl(records)}') as response:`,
        "    for record in json.load(response)['records']:",
        "        print(record['offset'], record.get('value'))",
      ].join('\n'),
    },
  ]
}
