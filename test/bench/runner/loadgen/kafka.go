package main

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Byte positions in a record batch. The length and the checksum each cover all bytes after their own field.
const (
	batchLengthAt   = 8
	batchChecksumAt = 17
)

var crc32c = crc32.MakeTable(crc32.Castagnoli)

var kafkaHeaders = map[string][]kgo.RecordHeader{
	"binary": {{Key: "__value_schema_id", Value: []byte("\x01\x9f\x3c\xe2\x07\x51\xb8\x4d\x6a\x83\x1e\xc4\x70\x2b\xf5\x99\x0d")}},
	"text": {
		{Key: "traceparent", Value: []byte("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")},
		{Key: "content-type", Value: []byte("application/json")},
		{Key: "source", Value: []byte("checkout-service")},
	},
}

type kafkaDriver struct{}

func newKafkaClient(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(spec.Targets[0].address()), kgo.DisableClientMetrics())...))
}

func encodeRecordBatch(value []byte) []byte {
	record := kmsg.Record{Value: value}
	record.Length = int32(len(record.AppendTo(nil)) - 1) // A length of zero takes one byte.
	batch := kmsg.RecordBatch{
		Magic:                2,
		PartitionLeaderEpoch: -1,
		ProducerID:           -1,
		ProducerEpoch:        -1,
		FirstSequence:        -1,
		FirstTimestamp:       time.Now().UnixMilli(),
		NumRecords:           1,
		Records:              record.AppendTo(nil),
	}
	batch.MaxTimestamp = batch.FirstTimestamp
	encoded := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[batchLengthAt:], uint32(len(encoded[batchLengthAt+4:])))
	binary.BigEndian.PutUint32(encoded[batchChecksumAt:], crc32.Checksum(encoded[batchChecksumAt+4:], crc32c))
	return encoded
}

func (kafkaDriver) connect(s *socket, to target) (sender, error) {
	const version, acksAll = 7, -1
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID("loadgen"))
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: int32(to.Partition)}}
	request := kmsg.ProduceRequest{
		Version:       version,
		Acks:          acksAll,
		TimeoutMillis: 30_000,
		Topics:        []kmsg.ProduceRequestTopic{{Topic: spec.Topic, Partitions: partitions}},
	}
	var frame []byte
	return func(value []byte) error {
		partitions[0].Records = encodeRecordBatch(value)
		frame = formatter.AppendRequest(frame[:0], &request, 0)
		if _, err := s.Write(frame); err != nil {
			return err
		}
		header, err := s.readBytes(8) // The frame length and the correlation id.
		if err != nil {
			return err
		}
		body, err := s.readBytes(int(binary.BigEndian.Uint32(header)) - 4)
		if err != nil {
			return err
		}
		response := kmsg.ProduceResponse{Version: version}
		if err := response.UnsafeReadFrom(body); err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
	}, nil
}

func (kafkaDriver) producer() (func([]byte), func()) {
	codec := kgo.NoCompression()
	if spec.IsCompressed {
		codec = kgo.SnappyCompression()
	}
	client := newKafkaClient(
		kgo.DefaultProduceTopic(spec.Topic),
		kgo.ProducerBatchCompression(codec),
		kgo.ProducerBatchMaxBytes(spec.BatchBytes),
		kgo.ProducerLinger(5*time.Millisecond),
		kgo.MaxBufferedRecords((32<<20)/spec.RecordBytes),
	)
	onAcknowledged := func(_ *kgo.Record, err error) { check(err) }
	headers := kafkaHeaders[spec.Headers]
	add := func(value []byte) {
		client.Produce(context.Background(), &kgo.Record{Value: value, Headers: headers}, onAcknowledged)
	}
	return add, func() { check(client.Flush(context.Background())) }
}

func (kafkaDriver) scan(onRecord func([]byte) bool) {
	start := map[string]map[int32]kgo.Offset{spec.Topic: {0: kgo.NewOffset().AtStart()}}
	client := newKafkaClient(kgo.ConsumePartitions(start), kgo.FetchMaxPartitionBytes(4<<20))
	// Closing waits for the pending fetch, which must not count as reading time.
	defer func() { go client.Close() }()
	for {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		for record := range fetches.RecordsAll() {
			if !onRecord(record.Value) {
				return
			}
		}
	}
}

func (d kafkaDriver) tail(onRecord func([]byte)) {
	scanForever(d, onRecord)
}

func (kafkaDriver) createTopic() ([]int, error) {
	client := newKafkaClient()
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	topic := kmsg.CreateTopicsRequestTopic{Topic: spec.Topic, NumPartitions: int32(spec.Partitions), ReplicationFactor: int16(spec.Replicas)}
	if spec.IsSynced {
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: new("1")}}
	}
	create := kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
	created, err := create.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(created.Topics[0].ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return nil, err
	}
	describe := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &spec.Topic}}}
	metadata, err := describe.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	leaders := make([]int, spec.Partitions)
	for _, partition := range metadata.Topics[0].Partitions {
		if len(partition.ISR) == spec.Replicas {
			leaders[partition.Partition] = int(partition.Leader)
		}
	}
	if slices.Min(leaders) < 1 {
		return nil, errors.New("not all replicas are in sync")
	}
	return leaders, nil
}

func (kafkaDriver) deleteTopic() error {
	request := kmsg.DeleteTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &spec.Topic}}}
	response, err := request.RequestWith(context.Background(), newKafkaClient())
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}
