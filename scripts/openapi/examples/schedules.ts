// Examples of the operations on delayed records and recurring schedules.

import type { Examples } from './operation-example.ts'

export function scheduleExamples(): Examples {
  return {
    listScheduled: {
      parameters: { topic: 'emails' },
      status: 200,
      response: {
        scheduled: [
          {
            id: 'reminder-17',
            topic: 'emails',
            deliverAt: 1798354746335,
            scheduledAt: 1798268346335,
            value: { to: 'ann@example.com' },
            headers: { 'naru-scheduled-at': '1798268346335' },
          },
        ],
        after: null,
      },
    },
    getScheduled: {
      parameters: { topic: 'emails', scheduled: 'reminder-17' },
      status: 200,
      response: {
        id: 'reminder-17',
        topic: 'emails',
        deliverAt: 1798354746335,
        scheduledAt: 1798268346335,
        value: { to: 'ann@example.com' },
        headers: { 'naru-scheduled-at': '1798268346335' },
      },
    },
    cancelScheduled: {
      parameters: { topic: 'emails', scheduled: 'reminder-17' },
      status: 200,
      response: { id: 'reminder-17', topic: 'emails' },
    },
    putSchedule: {
      parameters: { schedule: 'daily-report' },
      body: {
        cron: '0 9 * * MON-FRI',
        timeZone: 'Europe/Berlin',
        topic: 'reports',
        record: { value: { report: 'sales' } },
      },
      status: 201,
      response: {
        name: 'daily-report',
        cron: '0 9 * * MON-FRI',
        timeZone: 'Europe/Berlin',
        topic: 'reports',
        missed: 'once',
        state: 'active',
        nextTimes: [1798444800000, 1798531200000, 1798617600000, 1798704000000, 1798790400000],
        createdAt: 1798268346473,
        record: { value: { report: 'sales' } },
      },
    },
    getSchedule: {
      parameters: { schedule: 'daily-report' },
      status: 200,
      response: {
        name: 'daily-report',
        cron: '0 9 * * MON-FRI',
        timeZone: 'Europe/Berlin',
        topic: 'reports',
        missed: 'once',
        state: 'active',
        nextTimes: [1798444800000, 1798531200000, 1798617600000, 1798704000000, 1798790400000],
        createdAt: 1798268346473,
        record: { value: { report: 'sales' } },
      },
    },
    pauseSchedule: {
      parameters: { schedule: 'daily-report' },
      status: 200,
      response: {
        name: 'daily-report',
        cron: '0 9 * * MON-FRI',
        timeZone: 'Europe/Berlin',
        topic: 'reports',
        missed: 'once',
        state: 'paused',
        nextTimes: [],
        createdAt: 1798268346473,
        record: { value: { report: 'sales' } },
      },
    },
    resumeSchedule: {
      parameters: { schedule: 'daily-report' },
      status: 200,
      response: {
        name: 'daily-report',
        cron: '0 9 * * MON-FRI',
        timeZone: 'Europe/Berlin',
        topic: 'reports',
        missed: 'once',
        state: 'active',
        nextTimes: [1798444800000, 1798531200000, 1798617600000, 1798704000000, 1798790400000],
        createdAt: 1798268346473,
        record: { value: { report: 'sales' } },
      },
    },
    runSchedule: {
      parameters: { schedule: 'daily-report' },
      status: 200,
      response: {
        name: 'daily-report',
        cron: '0 9 * * MON-FRI',
        timeZone: 'Europe/Berlin',
        topic: 'reports',
        missed: 'once',
        state: 'active',
        nextTimes: [1798444800000, 1798531200000, 1798617600000, 1798704000000, 1798790400000],
        createdAt: 1798268346473,
        record: { value: { report: 'sales' } },
      },
    },
    listSchedules: {
      status: 200,
      response: {
        schedules: [
          {
            name: 'daily-report',
            cron: '0 9 * * MON-FRI',
            timeZone: 'Europe/Berlin',
            topic: 'reports',
            missed: 'once',
            state: 'active',
            nextTimes: [1798444800000, 1798531200000, 1798617600000, 1798704000000, 1798790400000],
            createdAt: 1798268346473,
            record: { value: { report: 'sales' } },
          },
        ],
      },
    },
    deleteSchedule: { parameters: { schedule: 'daily-report' }, status: 200, response: { name: 'daily-report' } },
  }
}
