// Examples of the operations that report health, metrics, settings and events.

import type { Examples } from './operation-example.ts'

export function monitoringExamples(): Examples {
  return {
    getHealth: { status: 200, response: { status: 'ok' } },
    getReadiness: { status: 200, response: { status: 'ready' } },
    getMetrics: {
      status: 200,
      response:
        '# HELP naru_build_info Always 1. The labels contain the version and commit of the executable and the Bun version.\n' +
        '# TYPE naru_build_info gauge\n' +
        'naru_build_info{version="0.1.0",commit="595b108334",bun="1.4.5"} 1\n',
    },
    getLimits: { status: 200, response: { batchBytesMax: 2097152, batchRecordsMax: 10000, recordBytesMax: 1048576 } },
    getHealthReport: {
      status: 200,
      response: {
        status: 'ok',
        clusterStatus: 'ok',
        findings: [],
        causes: [],
        broker: 1,
        version: '0.1.0',
        now: '2026-12-26T06:59:06.905Z',
      },
    },
    getSettings: {
      status: 200,
      response: {
        broker: 1,
        build: { version: '0.1.0', commit: '595b108334', bun: '1.4.5', platform: 'linux-x64' },
        settings: [
          {
            name: 'data',
            flag: '--data',
            variable: 'NARU_DATA',
            value: '/var/lib/naru',
            defaultValue: './data',
            source: 'flag',
            about: 'Data directory. Only one broker process can use a directory at a time.',
          },
        ],
      },
    },
    getStats: {
      parameters: { since: '6s' },
      status: 200,
      response: {
        stepMs: 2000,
        brokers: [
          {
            broker: 1,
            from: '2026-12-26T06:59:02.000Z',
            series: { inRecordsPerS: [0, 12.5, 40], requestsPerS: [0.5, 3, 8.5] },
          },
        ],
      },
    },
    listEvents: {
      parameters: { limit: 1 },
      status: 200,
      response: {
        broker: 1,
        events: [
          {
            id: 'my42jj2y-3',
            time: '2026-12-26T06:59:05.000Z',
            level: 'info',
            event: 'listening',
            fields: { url: 'http://127.0.0.1:7070', port: 7070 },
          },
        ],
        after: 'my42jj2y-3',
      },
    },
  }
}
