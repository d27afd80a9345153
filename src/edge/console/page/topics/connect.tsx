// The Connect tab of a topic, with code snippets that already contain the topic name and the broker's URL.

import { isAuthenticationRequired } from '../api/access.ts'
import { toAbsoluteUrl, apiPath } from '../api/urls.ts'
import { API_KEY_VARIABLE, buildStreamingCurlCommand, buildCurlCommand, buildJsonCurlCommand } from '../api/curl.ts'
import { CodeSnippet } from '../parts/code-line.tsx'

interface Snippet {
  readonly title: string
  readonly text: string
}

export function ConnectionExamples({ topic }: { topic: string }) {
  return (
    <div class="ways">
      {isAuthenticationRequired() && (
        <p>
          This cluster requires an API key. The snippets read it from the environment variable{' '}
          <code>{API_KEY_VARIABLE}</code>.
        </p>
      )}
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

/** The group and queue of the snippets. A snippet takes the work of any application that uses the same name. */
const EXAMPLE_NAME = 'console-example'
const CLIENT_SPECIFIER = "'naru-client'"

function importFromClient(names: string): string {
  return `import { ${names} } from ${CLIENT_SPECIFIER}`
}

function buildSnippets(topic: string): readonly Snippet[] {
  const records = apiPath`v1/topics/${topic}/records`
  const member = apiPath`v1/groups/${EXAMPLE_NAME}/members/worker-1`
  const stream = toAbsoluteUrl(`${records}/stream`)
  const needsKey = isAuthenticationRequired()
  const keyOption = needsKey ? `, key: process.env.${API_KEY_VARIABLE}` : ''
  const connection = `const connection = { brokers: '${toAbsoluteUrl('.').slice(0, -1)}'${keyOption} }`
  const pythonHeaders = needsKey ? `, headers={'authorization': 'Bearer ' + os.environ['${API_KEY_VARIABLE}']}` : ''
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
        buildJsonCurlCommand('PUT', member, { topics: [topic] }),
        buildCurlCommand(`${member}/poll?wait=30s`, { method: 'POST' }),
      ].join('\n'),
    },
    {
      title: 'Produce and consume with the TypeScript client',
      text: [
        importFromClient('Consumer, Producer'),
        '',
        connection,
        'const producer = new Producer(connection)',
        `await producer.send('${topic}', { value: { hello: 'world' } })`,
        'await producer.close()',
        '',
        `const consumer = new Consumer({ ...connection, topics: '${topic}', from: 'earliest' })`,
        'for await (const { value } of consumer) console.log(value)',
      ].join('\n'),
    },
    {
      title: 'Process jobs with the TypeScript client',
      text: [
        importFromClient('Admin, Worker'),
        '',
        connection,
        `await new Admin(connection).putQueue('${topic}', '${EXAMPLE_NAME}', {})`,
        `const worker = new Worker({ ...connection, topic: '${topic}', queue: '${EXAMPLE_NAME}' })`,
        'await worker.run(async ({ value }) => console.log(value))',
      ].join('\n'),
    },
    ...(needsKey
      ? [
          {
            title: 'Create a ticket that reads every record',
            text: buildJsonCurlCommand('POST', 'v1/tickets', { topics: [topic], unfiltered: true }),
          },
        ]
      : []),
    {
      title: 'Subscribe from a web page',
      text: [
        ...(needsKey
          ? [
              '// Request the ticket in your backend. Do not put an API key in a page.',
              `const events = new EventSource('${stream}?from=latest&ticket=' + ticket)`,
            ]
          : [`const events = new EventSource('${stream}?from=latest')`]),
        "events.addEventListener('records', ({ data }) => console.log(JSON.parse(data).records))",
      ].join('\n'),
    },
    {
      title: 'Read from Python',
      text: [
        `import json, ${needsKey ? 'os, ' : ''}urllib.request`,
        `request = urllib.request.Request('${toAbsoluteUrl(records)}'${pythonHeaders})`,
        'with urllib.request.urlopen(request) as response:',
        "    for record in json.load(response)['records']:",
        "        print(record['offset'], record.get('value'))",
      ].join('\n'),
    },
  ]
}
