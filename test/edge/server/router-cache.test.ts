// Tests that the router's caches never change a result.

import { expect, test } from 'bun:test'
import { Router } from '../../../src/edge/server/router.ts'
import { routes } from '../../../src/edge/server/routes.ts'

test.each(['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'OPTIONS'])('routes %s for a key as a new router does', (method) => {
  const keyRoutes = [...routes].filter(({ path }) => path.includes('/keys'))
  const used = new Router(keyRoutes)
  for (const topic of ['a', 'b%2Dc', '%']) {
    for (const key of ['x', 'longer', '', 'x/records', 'y/records', 'x/', 'x/y', '%2F', '%', 'k'.repeat(600), 'x']) {
      const path = `/v1/topics/${topic}/keys/${key}`
      expect(used.find(method, path)).toEqual(new Router(keyRoutes).find(method, path))
    }
  }
})
