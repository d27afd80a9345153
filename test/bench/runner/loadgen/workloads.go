package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	workloadTimeout = 2 * time.Minute
	// Reading the clock for every record would slow down the batch workloads.
	recordsPerClockCheck = 100
	latencyConnections   = 32
	timestampMarker      = '@'
	timestampDigits      = 15
	// Compressed values differ in their first fifth, and do not repeat within a batch.
	compressedValueCount = 16_384
	// A failover measurement ends when this many writes have succeeded through a surviving server.
	writesAfterFailover = 100
)

func createTopic(d driver) loadResult {
	deadline := startMeasuring().Add(workloadTimeout)
	for {
		leaders, err := d.(adminDriver).createTopic()
		if err == nil {
			return loadResult{Leaders: leaders}
		}
		if time.Now().After(deadline) {
			log.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func deleteTopic(d driver) loadResult {
	startMeasuring()
	check(d.(adminDriver).deleteTopic())
	return loadResult{}
}

// openSenders spreads the connections evenly over the targets.
func openSenders(d driver, count int) []sender {
	senders := make([]sender, count)
	for i := range senders {
		to := spec.Targets[i%len(spec.Targets)]
		senders[i] = must(d.connect(must(dial(to, workloadTimeout)), to))
	}
	return senders
}

// produceSingleRecords keeps one record in flight on each connection.
func produceSingleRecords(d driver) loadResult {
	return sendRepeatedly(openSenders(d, spec.Concurrency))
}

// runSingleJobs makes each client add, receive and acknowledge one job at a time.
func runSingleJobs(d driver) loadResult {
	senders := openSenders(d, spec.Concurrency)
	for i, send := range senders {
		to := spec.Targets[i%len(spec.Targets)]
		work := d.(jobDriver).connectWorker(must(dial(to, workloadTimeout)), to)
		senders[i] = func(value []byte) error {
			check(send(value))
			return work()
		}
	}
	return sendRepeatedly(senders)
}

// sendRepeatedly calls each sender in its own loop, and counts the calls.
func sendRepeatedly(senders []sender) loadResult {
	run := func(seconds float64) (total int) {
		deadline := time.Now().Add(duration(seconds))
		counts := make([]int, len(senders))
		var group sync.WaitGroup
		for i, send := range senders {
			group.Go(func() {
				for value := randomValue(); time.Now().Before(deadline); counts[i]++ {
					check(send(value))
				}
			})
		}
		group.Wait()
		for _, count := range counts {
			total += count
		}
		return total
	}
	run(spec.WarmupSeconds)
	start := startMeasuring()
	records := run(spec.Seconds)
	return loadResult{Records: records, Seconds: time.Since(start).Seconds()}
}

// produceBatches writes until the time or the record limit is reached, and waits for all acknowledgements.
func produceBatches(d driver) loadResult {
	add, flush := d.(bulkDriver).producer()
	values := [][]byte{randomValue()}
	for spec.IsCompressed && len(values) < compressedValueCount {
		value := slices.Clone(values[0])
		copy(value[:len(value)/5], randomValue())
		values = append(values, value)
	}
	run := func(seconds float64, limit int) (records int) {
		deadline := time.Now().Add(duration(seconds))
		for ; records < limit && time.Now().Before(deadline); records += recordsPerClockCheck {
			for i := range recordsPerClockCheck {
				add(values[(records+i)%len(values)])
			}
		}
		if records > 0 {
			flush()
		}
		return records
	}
	run(spec.WarmupSeconds, spec.Records/2)
	start := startMeasuring()
	records := run(spec.Seconds, spec.Records)
	return loadResult{Records: records, Seconds: time.Since(start).Seconds()}
}

// consume reads a topic of spec.Records records, and starts again with a new consumer whenever it reaches the end.
func consume(d driver) loadResult {
	run := func(seconds float64) (records int) {
		deadline := time.Now().Add(duration(seconds))
		for time.Now().Before(deadline) {
			end := records + spec.Records
			d.(bulkDriver).scan(func(value []byte) bool {
				if len(value) == spec.RecordBytes {
					records++
				}
				return records < end && (records%recordsPerClockCheck != 0 || time.Now().Before(deadline))
			})
		}
		return records
	}
	run(spec.WarmupSeconds)
	start := startMeasuring()
	records := run(spec.Seconds)
	return loadResult{Records: records, Seconds: time.Since(start).Seconds()}
}

// measureLatency sends at a fixed rate, regardless of acknowledgements, and times each record until a reader has it.
func measureLatency(d driver) loadResult {
	warmupRecords := int(spec.WarmupSeconds * float64(spec.RatePerS))
	total := warmupRecords + int(spec.Seconds*float64(spec.RatePerS))
	epoch := time.Now()
	received := make(chan time.Duration, total)
	go d.tail(func(value []byte) {
		if _, stamp, found := bytes.Cut(value, []byte{timestampMarker}); found {
			received <- time.Since(epoch) - time.Duration(parseInt(stamp[:timestampDigits]))
		}
	})
	pending := make(chan time.Duration, total)
	for _, send := range openSenders(d, latencyConnections) {
		go func() {
			value := randomValue()
			for sentAt := range pending {
				copy(value, fmt.Sprintf("%c%0*d", timestampMarker, timestampDigits, sentAt))
				check(send(value))
			}
		}()
	}

	start := time.Now()
	for i := range total {
		if i == warmupRecords {
			startMeasuring()
		}
		sleepUntil(start.Add(time.Duration(i) * time.Second / time.Duration(spec.RatePerS)))
		pending <- time.Since(epoch)
	}
	latencies := make([]time.Duration, total)
	for i := range latencies {
		latencies[i] = <-received
	}
	latencies = latencies[warmupRecords:]
	slices.Sort(latencies)
	percentile := func(p int) float64 { return milliseconds(latencies[(len(latencies)-1)*p/100]) }
	return loadResult{Records: len(latencies), Seconds: spec.Seconds, P50Ms: percentile(50), P99Ms: percentile(99)}
}

// sleepUntil uses the system call, because time.Sleep can be a millisecond late.
func sleepUntil(deadline time.Time) {
	for time.Now().Before(deadline) {
		remaining := syscall.NsecToTimespec(int64(time.Until(deadline)))
		_ = syscall.Nanosleep(&remaining, nil) // The loop repeats an interrupted sleep.
	}
}

// retryingWriter moves to the next target after each error or timeout.
type retryingWriter struct {
	driver           driver
	timeout, backoff time.Duration
	targetIndex      int
	socket           *socket
	send             sender
}

// write returns when a server has acknowledged the record.
func (w *retryingWriter) write(value []byte) {
	for deadline := time.Now().Add(workloadTimeout); ; time.Sleep(w.backoff) {
		err := w.attempt(value)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			log.Fatal(err)
		}
		if w.socket != nil {
			w.socket.Close()
			w.socket = nil
		}
		w.targetIndex = (w.targetIndex + 1) % len(spec.Targets)
	}
}

func (w *retryingWriter) attempt(value []byte) (err error) {
	if w.socket == nil {
		to := spec.Targets[w.targetIndex]
		if w.socket, err = dial(to, w.timeout); err != nil {
			return err
		}
		if w.send, err = w.driver.connect(w.socket, to); err != nil {
			return err
		}
	}
	if err = w.socket.SetDeadline(time.Now().Add(w.timeout)); err != nil {
		return err
	}
	return w.send(value)
}

func awaitFirstWrite(d driver) loadResult {
	writer := retryingWriter{driver: d, timeout: 5 * time.Second, backoff: 2 * time.Millisecond}
	start := startMeasuring()
	writer.write(randomValue())
	return loadResult{Records: 1, Seconds: time.Since(start).Seconds()}
}

// measureFailover returns the longest interval between two acknowledgements. The first target is the leader, and the
// caller kills it after the warm-up and then closes the standard input of this process.
func measureFailover(d driver) loadResult {
	writer := retryingWriter{driver: d, timeout: 250 * time.Millisecond, backoff: 10 * time.Millisecond}
	value := randomValue()
	for deadline := time.Now().Add(duration(spec.WarmupSeconds)); time.Now().Before(deadline); {
		writer.write(value)
	}
	leaderKilled := make(chan struct{})
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		close(leaderKilled)
	}()

	previous := startMeasuring()
	var longest time.Duration
	for writes := 0; writes < writesAfterFailover; time.Sleep(time.Millisecond) {
		writer.write(value)
		longest, previous = max(longest, time.Since(previous)), time.Now()
		select {
		case <-leaderKilled:
			writes++
		default:
		}
	}
	return loadResult{GapMs: milliseconds(longest)}
}
