// Examples of the operations on inbound webhooks.

import type { Examples } from './operation-example.ts'

export function webhookExamples(): Examples {
  const parameters = { topic: 'emails', webhook: 'bounces' }
  const settings = { keyPointer: '/recipient', tagHeader: 'x-event-type', idHeader: 'x-event-id' }
  const webhook = {
    topic: 'emails',
    name: 'bounces',
    verify: null,
    ...settings,
    tagPointer: null,
    keepHeaders: [],
    createdAt: 1798268346335,
    createdBy: 'key:admin-file',
    previousUrlExpiresAt: null,
  }
  return {
    putWebhook: { parameters, body: settings, status: 201, response: { ...webhook, url: '/hooks/naruhook_Qm8…' } },
    deliverWebhook: {
      parameters: { secret: 'naruhook_Qm8…' },
      body: { recipient: 'ann@example.com', reason: 'mailbox full' },
      status: 200,
      response: { partition: 0, offset: 7, duplicate: false },
    },
    listWebhooks: { parameters: { topic: 'emails' }, status: 200, response: { webhooks: [webhook] } },
    getWebhook: { parameters, status: 200, response: webhook },
    rotateWebhook: {
      parameters,
      body: { overlapMs: 3600000 },
      status: 200,
      response: { ...webhook, previousUrlExpiresAt: 1798271946335, url: '/hooks/naruhook_t2X…' },
    },
    deleteWebhook: { parameters, status: 200, response: { topic: 'emails', name: 'bounces' } },
  }
}
