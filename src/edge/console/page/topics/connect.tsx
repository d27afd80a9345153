// The Connect tab of a topic, with code snippets that already contain the topic name and the broker's URL.

import { absolute, path } from '../api/address.ts'
import { curlFollowing, curlOf } from '../api/curl.ts'
import { CodeLine } from '../parts/code-line.tsx'

interface Way {
  readonly title: string
  readonly text: string
}

export function Connect({ topic }: { topic: string }) {
  return (
    <div class="ways">
      {waysOf(topic).map(({ title, text }) => (
        <section key={title}>
          <h2>{title}</h2>
          <CodeLine text={text} label={title} />
        </section>
      ))}
      <p>
        For more examples and all options, see the <a href="docs/manual">documentation</a> and the{' '}
        <a href="docs">API reference</a>.
      </p>
    </div>
  )
}

function waysOf(topic: string): readonly Way[] {
  const records = path`v1/topics/${topic}/records`
  const member = path`v1/groups/billing/members/worker-1`
  const stream = absolute(`${records}/stream`)
  return [
    { title: 'Publish a record', text: curlOf(records, { method: 'POST', contentType: 'text/plain', body: 'hello' }) },
    { title: 'Read from the beginning', text: curlOf(records) },
    { title: 'Stream new records', text: curlFollowing(`${records}?from=latest&follow=true`) },
    {
      title: 'Consume in a consumer group',
      text: [
        `curl --json '{"topics":["${topic}"]}' -X PUT ${absolute(member)}`,
        `curl -X POST '${absolute(member)}/poll?wait=30s'`,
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
        `with urllib.request.urlopen('${absolute(records)}') as response:`,
        "    for record in json.load(response)['records']:",
        "        print(record['offset'], record.get('value'))",
      ].join('\n'),
    },
  ]
}
