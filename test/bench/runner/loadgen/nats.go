package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

type natsDriver struct{}

func connectToNats() (*nats.Conn, error) {
	return nats.Connect(spec.Targets[0].address(), nats.NoReconnect())
}

// streamOf returns the name and subject of the stream that stands for a partition.
func streamOf(partition int) string {
	if partition == 0 {
		return spec.Topic
	}
	return fmt.Sprintf("%s-%d", spec.Topic, partition)
}

// subscribeToInbox opens the protocol on a socket, and returns the subject on which it receives replies.
func subscribeToInbox(s *socket) (string, error) {
	const options = `{"verbose":false,"protocol":1,"headers":true,"no_responders":true}`
	inbox := nats.NewInbox()
	_, err := fmt.Fprintf(s, "CONNECT %s\r\nSUB %s 1\r\n", options, inbox)
	return inbox, err
}

func (natsDriver) connect(s *socket, to target) (sender, error) {
	inbox, err := subscribeToInbox(s)
	command := fmt.Appendf(nil, "PUB %s %s %d\r\n", streamOf(to.Partition), inbox, spec.RecordBytes)
	prefixBytes := len(command)
	return func(value []byte) error {
		command = append(append(command[:prefixBytes], value...), "\r\n"...)
		if _, err := s.Write(command); err != nil {
			return err
		}
		return readReply(s)
	}, err
}

func (natsDriver) connectWorker(s *socket, to target) func() error {
	inbox, stream := must(subscribeToInbox(s)), streamOf(to.Partition)
	call := func(subject, body string) error {
		must(fmt.Fprintf(s, "PUB %s %s %d\r\n%s\r\n", subject, inbox, len(body), body))
		return readReply(s)
	}
	config := `{"stream_name":"` + stream + `","config":{"durable_name":"jobs","ack_policy":"explicit"}}`
	check(call("$JS.API.CONSUMER.CREATE."+stream+".jobs", config))
	return func() error {
		check(call("$JS.API.CONSUMER.MSG.NEXT."+stream+".jobs", "1"))
		return call(string(bytes.Fields(s.messageLine)[3]), "+ACK")
	}
}

// connectToKeys sends the requests that the Put and Get methods of the NATS client send for a key-value bucket.
func (natsDriver) connectToKeys(s *socket, _ target) (func(int, []byte) error, func(int) error) {
	inbox := must(subscribeToInbox(s))
	var command []byte
	call := func() error {
		must(s.Write(command))
		return readReply(s)
	}
	put := func(key int, value []byte) error {
		command = fmt.Appendf(command[:0], "PUB $KV.%s.k%d %s %d\r\n%s\r\n", spec.Topic, key, inbox, len(value), value)
		return call()
	}
	get := func(key int) error {
		command = fmt.Appendf(command[:0], "PUB $JS.API.DIRECT.GET.KV_%s.$KV.%s.k%d %s 0\r\n\r\n", spec.Topic, spec.Topic, key, inbox)
		return call()
	}
	return put, get
}

// readReply reads a publish acknowledgement or the value of a key.
func readReply(s *socket) error {
	for {
		line, err := s.readLine()
		if err != nil {
			return err
		}
		switch operation, _, _ := bytes.Cut(line, []byte(" ")); string(operation) {
		case "INFO":
		case "PING":
			if _, err := fmt.Fprint(s, "PONG\r\n"); err != nil {
				return err
			}
		case "MSG":
			s.messageLine = append(s.messageLine[:0], line...)
			body, err := s.readBytes(parseInt(line[bytes.LastIndexByte(line, ' '):]) + len("\r\n"))
			if err == nil && bytes.Contains(body, []byte(`"error"`)) {
				return fmt.Errorf("publish failed: %s", body)
			}
			return err
		case "HMSG":
			body, err := s.readBytes(parseInt(line[bytes.LastIndexByte(line, ' '):]) + len("\r\n"))
			// The first header line of an error has a status code.
			if err == nil && !bytes.HasPrefix(body, []byte("NATS/1.0\r\n")) {
				return fmt.Errorf("request failed: %s", body)
			}
			return err
		default:
			return fmt.Errorf("publish failed: %s", line)
		}
	}
}

// The operations and limits of JetStream's fast-ingest protocol, which acknowledges many messages with one reply.
const (
	ingestStart = 0
	ingestAdd   = 1
	// Ends the batch without storing the message that carries the operation.
	ingestEnd = 3

	ingestMessagesPerAckMax = 1000
	ingestPendingAcksMax    = 4
)

// ingestReply is a flow-control acknowledgement or, if Stream is set, the final acknowledgement of a batch.
type ingestReply struct {
	Type, Stream string
	Seq, Msgs    int
	Error        any
}

func (natsDriver) producer() (func([]byte), func()) {
	conn := must(connectToNats())
	inbox := nats.NewInbox()
	replies := must(conn.SubscribeSync(inbox + ".>"))
	var batch, sequence int
	var latest ingestReply

	publish := func(operation int, value []byte) {
		sequence++
		reply := fmt.Sprintf("%s.%d.%d.fail.%d.%d.$FI", inbox, batch, ingestMessagesPerAckMax, sequence, operation)
		check(conn.PublishRequest(spec.Topic, reply, value))
	}
	receive := func() {
		data := must(replies.NextMsg(workloadTimeout)).Data
		latest = ingestReply{}
		check(json.Unmarshal(data, &latest))
		if latest.Error != nil || (latest.Type != "ack" && latest.Stream == "") {
			log.Fatalf("batch publish failed: %s", data)
		}
	}
	add := func(value []byte) {
		if sequence == 0 {
			publish(ingestStart, value)
			receive()
			return
		}
		publish(ingestAdd, value)
		for sequence-latest.Seq >= ingestPendingAcksMax*latest.Msgs {
			receive()
		}
	}
	flush := func() {
		publish(ingestEnd, nil)
		for latest.Stream == "" {
			receive()
		}
		batch, sequence = batch+1, 0
	}
	return add, flush
}

func (natsDriver) scan(onRecord func([]byte) bool) {
	conn := must(connectToNats())
	defer conn.Close()
	consumer := must(must(jetstream.New(conn)).OrderedConsumer(context.Background(), spec.Topic, jetstream.OrderedConsumerConfig{}))
	finished := make(chan struct{})
	wantsMore := true
	subscription := must(consumer.Consume(func(message jetstream.Msg) {
		if wantsMore && !onRecord(message.Data()) {
			wantsMore = false
			close(finished)
		}
	}, jetstream.PullMaxMessages(4000)))
	<-finished
	subscription.Stop()
}

func (d natsDriver) tail(onRecord func([]byte)) {
	scanForever(d, onRecord)
}

func (natsDriver) createTopic() (leaders []int, err error) {
	leaders = make([]int, spec.Partitions)
	for i := 0; i < len(leaders) && err == nil; i++ {
		leaders[i], err = createStream(streamOf(i))
	}
	return leaders, err
}

func createStream(name string) (int, error) {
	conn, err := connectToNats()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if spec.HasKeys {
		_, err := must(jetstream.New(conn)).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: spec.Topic})
		return 1, err
	}
	stream, err := must(jetstream.New(conn)).CreateStream(ctx, jetstream.StreamConfig{
		Name:              name,
		Subjects:          []string{name},
		Storage:           jetstream.FileStorage,
		Replicas:          spec.Replicas,
		AllowBatchPublish: true,
	})
	if err != nil || spec.Replicas == 1 {
		return 1, err
	}
	info, err := stream.Info(ctx)
	if err != nil {
		return 0, err
	}
	for _, follower := range info.Cluster.Replicas {
		if !follower.Current {
			return 0, fmt.Errorf("replica %s is not in sync", follower.Name)
		}
	}
	return strconv.Atoi(strings.TrimPrefix(info.Cluster.Leader, "node-"))
}

func (natsDriver) deleteTopic() error {
	ctx, cancel := context.WithTimeout(context.Background(), workloadTimeout)
	defer cancel()
	streams := must(jetstream.New(must(connectToNats())))
	if spec.HasKeys {
		return streams.DeleteKeyValue(ctx, spec.Topic)
	}
	for partition := range spec.Partitions {
		check(streams.DeleteStream(ctx, streamOf(partition)))
	}
	return nil
}

// runNatsWorker fills a stream, and runs spec.Concurrency jobs at a time on one connection. As with Naru's worker, a job
// counts when the server has confirmed its acknowledgement, and each acknowledgement is sent with the request for a new job.
func runNatsWorker(d driver) loadResult {
	add, flush := d.(bulkDriver).producer()
	for value, i := randomValue(), 0; i < spec.Records; i++ {
		add(value)
	}
	flush()
	to := spec.Targets[0]
	s := must(dial(to, workloadTimeout))
	inbox, stream := must(subscribeToInbox(s)), streamOf(to.Partition)
	config := `{"stream_name":"` + stream + `","config":{"durable_name":"jobs","ack_policy":"explicit"}}`
	must(fmt.Fprintf(s, "PUB $JS.API.CONSUMER.CREATE.%s.jobs %s %d\r\n%s\r\n", stream, inbox, len(config), config))
	check(readReply(s))
	// The other servers learn of the consumer's subscriptions after its leader has replied.
	time.Sleep(time.Second)
	count := strconv.Itoa(spec.Concurrency)
	var commands []byte
	left, unconfirmed := spec.Records, 0
	run := func(seconds float64, reserve int) (confirmed int) {
		for deadline := time.Now().Add(duration(seconds)); left >= reserve+spec.Concurrency && time.Now().Before(deadline); {
			must(s.Write(fmt.Appendf(commands, "PUB $JS.API.CONSUMER.MSG.NEXT.%s.jobs %s %d\r\n%s\r\n", stream, inbox, len(count), count)))
			commands = commands[:0]
			for range unconfirmed + spec.Concurrency {
				check(readReply(s))
				// Only a job has a reply subject.
				if fields := bytes.Fields(s.messageLine); len(fields) == 5 {
					commands = fmt.Appendf(commands, "PUB %s %s 4\r\n+ACK\r\n", fields[3], inbox)
				} else {
					confirmed++
				}
			}
			left, unconfirmed = left-spec.Concurrency, spec.Concurrency
		}
		return confirmed
	}
	run(spec.WarmupSeconds, spec.Records/2)
	start := startMeasuring()
	records := run(spec.Seconds, 0)
	return loadResult{Records: records, Seconds: time.Since(start).Seconds()}
}
