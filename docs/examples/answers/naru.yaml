queues:
  answers: { leaseMs: 10000, backoffMs: [1000] }
topics:
  answers.words: {}
