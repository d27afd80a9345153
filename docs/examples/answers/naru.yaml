topics:
  answers.documents:
    config: { recordBytesMax: 10485760, keep: unfinished }
    queues:
      answer: { results: answers.results, leaseMs: 10000, backoffMs: [1000] }
  answers.words: {}
