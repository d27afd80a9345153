// Runs the examples of the SQS guide with the real clients.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { type ClientProgram, TOOLS } from './client-programs.ts'
import { GuideCluster, WAIT_MS } from './guide-cluster.ts'

const cluster = new GuideCluster()
beforeAll(() => cluster.start())
afterAll(() => cluster.end())

async function expectWorkerToPrint(worker: ClientProgram, text: string, queue: string): Promise<void> {
  await pollUntilTrue(Date.now() + WAIT_MS, async () => !worker.isRunning || (worker.out + worker.err).includes(text))
  expect(worker.out + worker.err).toContain(text)
  await cluster.drained(queue)
  expect(worker.isRunning, worker.err).toBe(true)
  await worker.end()
}

test('the AWS CLI sends and receives a message', async () => {
  expect(await cluster.run(cluster.example('sqs-cli')).output()).toEndWith('\nhello\n')
})

test('boto3 sends, receives and deletes a FIFO message', async () => {
  cluster.write('orders.py', cluster.example('sqs-boto3'))
  expect(await cluster.run('python orders.py').output()).toBe('hello\n')
  await cluster.drained('shop-orders.fifo')
})

test('boto3 reports a wrong secret access key', async () => {
  cluster.write('orders.py', cluster.example('sqs-boto3'))
  await expect(cluster.run('AWS_SECRET_ACCESS_KEY=wrong python orders.py').output()).rejects.toThrow(
    'SignatureDoesNotMatch',
  )
})

test('a Celery worker runs a task', async () => {
  cluster.write('shop.py', cluster.example('sqs-celery'))
  await cluster.run(`python -c 'import shop; shop.greet.delay("world")'`).output()
  await expectWorkerToPrint(cluster.run('exec celery -A shop worker --concurrency 1'), 'world', 'shop-celery')
})

test('sqs-consumer handles and deletes a message', async () => {
  symlinkSync(join(TOOLS, 'node/node_modules'), join(cluster.folder, 'node_modules'))
  cluster.write('events.mjs', cluster.example('sqs-javascript'))
  await expectWorkerToPrint(cluster.run('exec node events.mjs'), 'hello\n', 'shop-events')
})

test('the Go SDK sends, receives and deletes a message', async () => {
  cluster.write('main.go', cluster.example('sqs-go'))
  expect(await cluster.run(`cp "$NARU_SQS_TOOLS"/go/go.{mod,sum} . && go run main.go`).output()).toBe('hello\n')
  await cluster.drained('shop-images')
})

test('a Symfony Messenger worker handles an immediate, a large and a delayed message', async () => {
  const script = `${cluster.example('sqs-symfony')}php '${import.meta.dir}/messenger.php' "$MESSENGER_TRANSPORT_DSN"`
  const lines = (await cluster.run(script).output()).trim().split('\n')
  expect(lines.sort()).toEqual(['<é> & "text" 0', 'delayed 0', 'large 100000'])
  await cluster.drained('shop-mail')
})

test('two Spring Cloud AWS listeners share a FIFO queue, and handle each group once and in order', async () => {
  const [groups, length] = [3, 50]
  cluster.write('application.properties', cluster.example('sqs-spring'))
  const application = cluster.run(`
    export CLASSPATH="classes:$NARU_SQS_TOOLS/spring/*"
    javac -parameters -d classes '${import.meta.dir}/Listeners.java'
    exec java -XX:TieredStopAtLevel=1 shop.Listeners ${groups} ${length}`)
  const handled = () => [...application.out.matchAll(/^handled (\w+) group-(\d+) (\d+)\n/gm)]
  await pollUntilTrue(Date.now() + WAIT_MS, async () => !application.isRunning || handled().length >= groups * length)
  await expectWorkerToPrint(application, 'handled', 'shop-spring.fifo')
  const byGroup = Map.groupBy(handled(), ([, , group]) => group)
  expect(Array.from(byGroup.values(), (lines) => lines.map(([, , , number]) => Number(number)))).toEqual(
    Array(groups).fill(Array.from({ length }, (_, i) => i)),
  )
  expect(new Set(handled().map(([, listener]) => listener))).toEqual(new Set(['first', 'second']))
})
