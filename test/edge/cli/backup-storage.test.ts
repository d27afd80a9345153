import { expect, spyOn, test } from 'bun:test'
import { BackupStorage } from '../../../src/edge/cli/backup/storage.ts'

test('a backup survives a brief status 401, and names the credentials after the third', async () => {
  using stack = new DisposableStack()
  stack.use(spyOn(Bun, 'sleep').mockResolvedValue())
  process.env.TEST_S3_KEY = 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret'
  stack.defer(() => delete process.env.TEST_S3_KEY)
  const statuses = [401, 401, 204, 503, 401, 401, 401, 204]
  const fetch = () => new Response(null, { status: statuses.shift() })
  const { url } = stack.use(Bun.serve({ hostname: '127.0.0.1', port: 0, fetch }))
  const storage = await BackupStorage.open(
    's3://bucket/a',
    { s3Endpoint: url.origin, s3KeyFile: 'env:TEST_S3_KEY' },
    true,
  )

  await storage.remove('file')
  await expect(storage.remove('file')).rejects.toMatchObject({
    exitCode: 5,
    message: expect.stringContaining('Check the S3 credentials'),
  })
  expect(statuses).toEqual([204])
})
