// `/v1/queues/NAME` is short for `/v1/topics/NAME/queues/NAME`. The path is expanded before a request is authorized or
// forwarded, so both names follow the same rules, and the signature of a forwarded request covers the long one.

import { jobQueueOperations } from '../frontends/api/queues/index.ts'
import { dataEndpoints } from './data-endpoints.ts'

const PREFIX = '/v1/queues/'
const TEMPLATE = `${PREFIX}{queue}`
/** The requests that have a route of their own, each as its method and the path after the name. */
const OWN_ROUTES: ReadonlySet<string> = new Set(
  [...jobQueueOperations, ...dataEndpoints]
    .filter(({ path }) => path.startsWith(TEMPLATE))
    .map(({ method, path }) => method + path.slice(TEMPLATE.length)),
)

export function expandQueuePath(method: string, path: string): string {
  if (!path.startsWith(PREFIX)) return path
  const [name] = path.slice(PREFIX.length).split('/', 1)
  const rest = path.slice(PREFIX.length + name.length)
  const isOwn = OWN_ROUTES.has((method === 'HEAD' ? 'GET' : method) + rest)
  return name === '' || isOwn ? path : `/v1/topics/${name}/queues/${name}${rest}`
}
