// Command loadgen runs one workload of scripts/compare against one system.
//
// Its only argument is a LoadSpec (see ../load.ts) as JSON. It prints the line "measuring" when the warm-up ends, and
// then one line with the result as JSON.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"time"
)

// target is a server on the loopback interface, and the partition that the workload writes to through it.
type target struct {
	Port      int
	Partition int
}

func (t target) address() string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(t.Port))
}

type loadSpec struct {
	System, Workload, Topic string
	Queue, Headers          string
	Targets                 []target
	Concurrency             int
	RecordBytes             int
	Records                 int
	RatePerS                int
	Replicas, Partitions    int
	IsSynced, HasKeys       bool
	UsesWebSocket           bool
	IsCompressed            bool
	BatchBytes              int32
	Seconds, WarmupSeconds  float64
}

type loadResult struct {
	Records int     `json:"records"`
	Seconds float64 `json:"seconds"`
	P50Ms   float64 `json:"p50Ms"`
	P99Ms   float64 `json:"p99Ms"`
	GapMs   float64 `json:"gapMs"`
	Leaders []int   `json:"leaders"`

	ConsumerBytes int64 `json:"consumerBytes"`
}

// driver adapts the workloads to one system.
type driver interface {
	// connect opens a connection that sends one record at a time without a client library.
	connect(socket *socket, to target) (sender, error)
	// tail calls onRecord for every record of the topic, including future ones. It does not return.
	tail(onRecord func(value []byte))
}

// sender writes one record and waits for its acknowledgement.
type sender func(value []byte) error

// bulkDriver is implemented for the systems whose fastest client is written in Go.
type bulkDriver interface {
	// producer returns functions that queue a record, and that wait until all queued records are acknowledged.
	producer() (add func(value []byte), flush func())
	// scan reads the topic from its start until onRecord returns false.
	scan(onRecord func(value []byte) bool)
}

// adminDriver is implemented for the systems that need a client library to manage topics.
type adminDriver interface {
	// createTopic returns the node id of each partition's leader, or an error if the topic is not ready yet.
	createTopic() (leaders []int, err error)
	deleteTopic() error
}

// keyDriver is implemented for the systems that can read the latest value of a key.
type keyDriver interface {
	// connectToKeys opens a connection that writes or reads one key at a time without a client library.
	connectToKeys(socket *socket, to target) (put func(key int, value []byte) error, get func(key int) error)
}

// jobDriver is implemented for the systems that acknowledge single records.
type jobDriver interface {
	// connectWorker creates the queue, and returns a function that receives one job and waits for its acknowledgement.
	connectWorker(socket *socket, to target) func() error
}

var spec loadSpec

var drivers = map[string]driver{
	"naru":  naruDriver{},
	"kafka": kafkaDriver{},
	"nats":  natsDriver{},
	"redis": redisDriver{},
}

var workloads = map[string]func(driver) loadResult{
	"create-topic": createTopic,
	"delete-topic": deleteTopic,
	"single":       produceSingleRecords,
	"single-jobs":  runSingleJobs,
	"jobs":         runNatsWorker,
	"batches":      produceBatches,
	"consume":      consume,
	"trickle":      trickle,
	"groups":       consumeInGroups,
	"readers":      consumeInGroups,
	"key-fill":     fillKeys,
	"key-writes":   writeKeys,
	"key-reads":    readKeys,
	"latency":      measureLatency,
	"first-write":  awaitFirstWrite,
	"failover":     measureFailover,

	"committed-pages": consumeInGroups,
}

func main() {
	check(json.Unmarshal([]byte(os.Args[1]), &spec))
	result := workloads[spec.Workload](drivers[spec.System])
	check(json.NewEncoder(os.Stdout).Encode(result))
}

// check ends the process if err is not nil. A run with a failed request must not produce a figure.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func startMeasuring() time.Time {
	fmt.Println("measuring")
	return time.Now()
}

func duration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second))
}

func milliseconds(d time.Duration) float64 {
	return d.Seconds() * 1000
}

func randomValue() []byte {
	value := make([]byte, spec.RecordBytes)
	for i := range value {
		value[i] = 'a' + byte(rand.IntN(26))
	}
	return value
}

// scanForever implements tail for a driver whose scan waits for new records.
func scanForever(d bulkDriver, onRecord func(value []byte)) {
	d.scan(func(value []byte) bool {
		onRecord(value)
		return true
	})
}
