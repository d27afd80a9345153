// The schema of a manifest, the file that `naru apply` reads. Its settings are the fields of the API's requests.

import { z } from '@hono/zod-openapi'
import { TOPIC_SETTINGS } from '../../../core/cluster/metadata/index.ts'
import {
  PushRequestSchema,
  QueuePutOpenApiSchema,
  CreateTopicOpenApiSchema,
  ResourceNameSchema,
} from '../../wire/index.ts'
import { JobQueuePutOpenApiSchema } from '../../frontends/api/queues/index.ts'
import { CronPutOpenApiSchema } from '../../frontends/api/schedules/index.ts'
import { PutWebhookRequestSchema } from '../../frontends/api/webhooks/index.ts'
import { mapValues } from './resources.ts'

const SECRET_SOURCES = [
  z.strictObject({ env: z.string().min(1).describe('Environment variable that contains the value.') }),
  z.strictObject({ file: z.string().min(1).describe('File that contains the value, relative to the manifest.') }),
] as const
const Secret = z.union(SECRET_SOURCES, 'must be {env: NAME} or {file: PATH}')
const TextOrSecret = z.union([z.string(), ...SECRET_SOURCES], 'must be a string, {env: NAME} or {file: PATH}')

const Queue = QueuePutOpenApiSchema.extend({
  push: PushRequestSchema.unwrap()
    .unwrap()
    .extend({
      url: TextOrSecret.describe('URL that receives one POST request per record.'),
      headers: z.record(z.string(), TextOrSecret).optional().describe('Additional request headers.'),
    })
    .nullish()
    .describe('Makes the broker send each record to a URL.'),
})

const Webhook = PutWebhookRequestSchema.extend({
  verify: PutWebhookRequestSchema.shape.verify
    .unwrap()
    .unwrap()
    .extend({ secret: Secret.optional().describe('The signing secret of the sending service.') })
    .nullish()
    .describe('Requires a valid signature on every delivery.'),
})

const Schedule = CronPutOpenApiSchema.omit({ topic: true }).extend({
  paused: z.boolean().optional().describe('Creates the schedule paused. It does not change an existing schedule.'),
})

function byName<Entry extends z.ZodType>(entry: Entry): z.ZodRecord<typeof ResourceNameSchema, Entry> {
  return z.record(ResourceNameSchema, entry, {
    error: ({ code }) =>
      code === 'invalid_key'
        ? 'a name must have 1 to 249 characters from A-Z a-z 0-9 . _ -'
        : 'must be a mapping from names to settings',
  })
}

const Topic = CreateTopicOpenApiSchema.extend({
  // `checkTopicConfig` validates the values, and reports the allowed range of each.
  config: z
    .strictObject(mapValues(TOPIC_SETTINGS, ({ about }) => z.unknown().optional().describe(about)))
    .nullish()
    .describe('Settings of the topic.'),
  queues: byName(Queue.nullable()).nullish().describe('The queues of the topic, by name.'),
  webhooks: byName(Webhook.nullable()).nullish().describe('The inbound webhooks of the topic, by name.'),
  schedules: byName(Schedule).nullish().describe('The recurring schedules that write to the topic, by name.'),
})

const JobQueue = Queue.extend({
  priorities: JobQueuePutOpenApiSchema.shape.priorities,
  schedules: byName(Schedule)
    .nullish()
    .describe('The recurring schedules of the queue. Each gets the name QUEUE.NAME.'),
})

export const ManifestSchema = z.strictObject({
  $schema: z.string().optional().describe('Location of this schema, for editors.'),
  queues: byName(JobQueue.nullable()).optional().describe('The queues with one name. Each has its own topic.'),
  topics: byName(Topic.nullable()).optional().describe('The topics, by name.'),
})

export type Manifest = z.output<typeof ManifestSchema>
export type SecretSource = z.output<typeof TextOrSecret>
