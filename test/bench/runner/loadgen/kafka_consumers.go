package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// trafficCounter counts the bytes of a client's requests and responses.
type trafficCounter struct{ atomic.Int64 }

func (c *trafficCounter) OnBrokerE2E(_ kgo.BrokerMetadata, _ int16, request kgo.BrokerE2E) {
	c.Add(int64(request.BytesWritten + request.BytesRead))
}

// trickle writes one record at a time to the partitions in turn, and waits until a consumer of all of them has it.
func trickle(driver) loadResult {
	var traffic trafficCounter
	ctx, value := context.Background(), randomValue()
	producer := newKafkaClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	consumer := newKafkaClient(kgo.ConsumeTopics(spec.Topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.WithHooks(&traffic))
	run := func(seconds float64) (records int) {
		for deadline := time.Now().Add(duration(seconds)); time.Now().Before(deadline); records++ {
			record := &kgo.Record{Topic: spec.Topic, Partition: int32(records % spec.Partitions), Value: value}
			check(producer.ProduceSync(ctx, record).FirstErr())
			for isSeen := false; !isSeen; {
				fetches := consumer.PollFetches(ctx)
				check(fetches.Err())
				fetches.EachRecord(func(got *kgo.Record) {
					isSeen = isSeen || got.Partition == record.Partition && got.Offset == record.Offset
				})
			}
		}
		return records
	}
	run(spec.WarmupSeconds)
	traffic.Store(0)
	start := startMeasuring()
	records := run(spec.Seconds)
	return loadResult{Records: records, Seconds: time.Since(start).Seconds(), ConsumerBytes: traffic.Load()}
}

// consumeInGroups lets several groups read the topic from its start at the same time, again and again. The workload
// "readers" sends the same fetches without groups. "committed-pages" does the work of HTTP polls: it takes a page, and
// waits for its commit before it takes the next. The client still fetches ahead.
func consumeInGroups(driver) loadResult {
	commitsPages, pageRecords := spec.Workload == "committed-pages", 0
	if commitsPages {
		pageRecords = 1000
	}
	clients := make([]*kgo.Client, spec.Concurrency)
	for i := range clients {
		options := []kgo.Opt{kgo.ConsumeTopics(spec.Topic), kgo.FetchMaxWait(50 * time.Millisecond)}
		if commitsPages {
			options = append(options, kgo.DisableAutoCommit())
		}
		if spec.Workload != "readers" {
			options = append(options, kgo.ConsumerGroup(fmt.Sprint(time.Now().UnixNano(), "-", i)))
		}
		clients[i] = newKafkaClient(options...)
	}
	// read returns when each group has read limit records, or at the deadline, because a pass can take many seconds.
	read := func(limit int, deadline time.Time) int {
		var readers sync.WaitGroup
		var total atomic.Int64
		for _, client := range clients {
			readers.Go(func() {
				records := 0
				for records < limit && time.Now().Before(deadline) {
					fetches := client.PollRecords(context.Background(), pageRecords)
					check(fetches.Err())
					if commitsPages {
						check(client.CommitUncommittedOffsets(context.Background()))
					}
					records += fetches.NumRecords()
				}
				total.Add(int64(records))
			})
		}
		readers.Wait()
		return int(total.Load())
	}
	starts := map[int32]kgo.EpochOffset{}
	for partition := range int32(spec.Partitions) {
		starts[partition] = kgo.EpochOffset{Epoch: -1, Offset: 0}
	}
	// A member can seek only in the partitions from which it has received records.
	firstRecords := 1
	if spec.Partitions > 1 {
		firstRecords = spec.Records
	}
	read(firstRecords, time.Now().Add(workloadTimeout))
	start, records := startMeasuring(), 0
	for deadline := start.Add(duration(spec.Seconds)); time.Now().Before(deadline); {
		for _, client := range clients {
			client.SetOffsets(map[string]map[int32]kgo.EpochOffset{spec.Topic: starts})
		}
		records += read(spec.Records, deadline)
	}
	return loadResult{Records: records, Seconds: time.Since(start).Seconds()}
}
