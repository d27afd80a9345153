// Examples of the operations on API keys, tickets and the access policy.

import type { Examples } from './operation-example.ts'

export function accessExamples(): Examples {
  return {
    putAccess: {
      body: { mode: 'required', anonymous: { grants: [{ actions: ['read'], topics: ['public.*'] }] } },
      status: 200,
      response: { mode: 'required', anonymous: { grants: [{ actions: ['read'], topics: ['public.*'] }] } },
    },
    getAccess: {
      status: 200,
      response: { mode: 'required', anonymous: { grants: [{ actions: ['read'], topics: ['public.*'] }] } },
    },
    whoAmI: {
      status: 200,
      response: {
        principal: 'key:admin-file',
        access: 'required',
        grants: [
          {
            actions: [
              'describe',
              'read',
              'write',
              'create',
              'alter',
              'delete',
              'consume',
              'monitor',
              'operate',
              'access',
            ],
            topics: ['*'],
            groups: ['*'],
            cluster: true,
          },
        ],
        expiresAt: null,
      },
    },
    createKey: {
      body: { name: 'checkout-service', grants: [{ actions: ['read', 'write'], topics: ['orders'] }] },
      status: 201,
      response: {
        id: 'wc5e2oaxa2m5',
        name: 'checkout-service',
        grants: [{ actions: ['read', 'write'], topics: ['orders'] }],
        expiresAt: null,
        createdAt: 1798268346775,
        createdBy: 'key:admin-file',
        key: 'naru_wc5e2oaxa2m5_…',
      },
    },
    getKey: {
      parameters: { key: 'wc5e2oaxa2m5' },
      status: 200,
      response: {
        id: 'wc5e2oaxa2m5',
        name: 'checkout-service',
        grants: [{ actions: ['read', 'write'], topics: ['orders'] }],
        expiresAt: null,
        createdAt: 1798268346775,
        createdBy: 'key:admin-file',
      },
    },
    listKeys: {
      status: 200,
      response: {
        keys: [
          {
            id: 'wc5e2oaxa2m5',
            name: 'checkout-service',
            grants: [{ actions: ['read', 'write'], topics: ['orders'] }],
            expiresAt: null,
            createdAt: 1798268346775,
            createdBy: 'key:admin-file',
          },
        ],
        after: null,
      },
    },
    checkAccess: {
      body: { principal: 'key:wc5e2oaxa2m5', action: 'write', topic: 'orders' },
      status: 200,
      response: { allowed: true, because: 'key:wc5e2oaxa2m5 has a grant that allows this action' },
    },
    alterKey: {
      parameters: { key: 'wc5e2oaxa2m5' },
      body: { quota: { requestsPerS: 100 } },
      status: 200,
      response: {
        id: 'wc5e2oaxa2m5',
        name: 'checkout-service',
        grants: [{ actions: ['read', 'write'], topics: ['orders'] }],
        expiresAt: null,
        createdAt: 1798268346775,
        createdBy: 'key:admin-file',
        quota: { requestsPerS: 100 },
      },
    },
    rotateKey: {
      parameters: { key: 'wc5e2oaxa2m5' },
      body: { overlapMs: 3600000 },
      status: 201,
      response: {
        id: 'wc5e2oaxa2m5',
        name: 'checkout-service',
        grants: [{ actions: ['read', 'write'], topics: ['orders'] }],
        expiresAt: null,
        createdAt: 1798268346775,
        createdBy: 'key:admin-file',
        quota: { requestsPerS: 100 },
        key: 'naru_wc5e2oaxa2m5_…',
      },
    },
    removeKey: { parameters: { key: 'wc5e2oaxa2m5' }, status: 200, response: { id: 'wc5e2oaxa2m5' } },
    createTicket: {
      body: { topics: ['invoices'], ttlMs: 600000 },
      status: 201,
      response: { ticket: 'nt1.…', expiresAt: 1798268946841, url: '/v1/records/stream?topics=invoices&ticket=nt1.…' },
    },
  }
}
