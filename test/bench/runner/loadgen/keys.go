package main

import (
	"math/rand/v2"
	"sync"
)

// The key workloads use the keys 0 to spec.Records-1.

func connectToKeys(d driver) (func(int, []byte) error, func(int) error) {
	to := spec.Targets[0]
	return d.(keyDriver).connectToKeys(must(dial(to, workloadTimeout)), to)
}

// fillKeys writes every key once.
func fillKeys(d driver) loadResult {
	startMeasuring()
	var group sync.WaitGroup
	for first := range spec.Concurrency {
		put, _ := connectToKeys(d)
		group.Go(func() {
			for key, value := first, randomValue(); key < spec.Records; key += spec.Concurrency {
				check(put(key, value))
			}
		})
	}
	group.Wait()
	return loadResult{Records: spec.Records}
}

func writeKeys(d driver) loadResult {
	senders := make([]sender, spec.Concurrency)
	for i := range senders {
		put, _ := connectToKeys(d)
		senders[i] = func(value []byte) error { return put(rand.IntN(spec.Records), value) }
	}
	return sendRepeatedly(senders)
}

func readKeys(d driver) loadResult {
	senders := make([]sender, spec.Concurrency)
	for i := range senders {
		_, get := connectToKeys(d)
		senders[i] = func([]byte) error { return get(rand.IntN(spec.Records)) }
	}
	return sendRepeatedly(senders)
}
