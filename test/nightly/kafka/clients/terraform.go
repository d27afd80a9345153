// Makes the calls with which Terraform's Kafka provider applies a topic, and prints what it has done.
package main

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/IBM/sarama"
)

type declaration struct {
	Partitions int32
	Replicas   int16
	Config     map[string]*string
}

func init() { commands["terraform apply"] = applyTopic }

func applyTopic(name, text string) {
	var wanted declaration
	check(json.Unmarshal([]byte(text), &wanted))
	config := saramaConfig()
	config.Version = sarama.V2_7_0_0
	client := must(sarama.NewClient(brokers, config))
	admin := must(sarama.NewClusterAdminFromClient(client))
	if !slices.Contains(must(client.Topics()), name) {
		check(admin.CreateTopic(name, &sarama.TopicDetail{NumPartitions: wanted.Partitions, ReplicationFactor: wanted.Replicas, ConfigEntries: wanted.Config}, false))
		fmt.Println("created")
		return
	}
	found := readTopic(admin, name)
	if reflect.DeepEqual(found, wanted) {
		fmt.Println("unchanged")
		return
	}
	versions := must(must(client.Controller()).ApiVersions(&sarama.ApiVersionsRequest{})).ApiKeys
	canMove := slices.ContainsFunc(versions, func(api sarama.ApiVersionsResponseKey) bool { return api.ApiKey == 45 })
	if found.Replicas != wanted.Replicas && !canMove {
		fmt.Println("must be replaced")
		return
	}
	check(admin.AlterConfig(sarama.TopicResource, name, wanted.Config, false))
	if int(wanted.Replicas) > len(client.Brokers()) {
		fmt.Println("not enough brokers")
		return
	}
	if found.Replicas != wanted.Replicas {
		var replicas []int32
		for _, broker := range client.Brokers()[:wanted.Replicas] {
			replicas = append(replicas, broker.ID())
		}
		check(admin.AlterPartitionReassignments(name, slices.Repeat([][]int32{replicas}, int(found.Partitions))))
		for len(must(admin.ListPartitionReassignments(name, must(client.Partitions(name))))) > 0 {
			time.Sleep(100 * time.Millisecond)
		}
	}
	if found.Partitions != wanted.Partitions {
		check(admin.CreatePartitions(name, wanted.Partitions, nil, false))
	}
	for !reflect.DeepEqual(readTopic(admin, name), wanted) {
		time.Sleep(100 * time.Millisecond)
	}
	fmt.Println("updated")
}

func readTopic(admin sarama.ClusterAdmin, name string) declaration {
	partitions := must(admin.DescribeTopics([]string{name}))[0].Partitions
	found := declaration{int32(len(partitions)), int16(len(partitions[len(partitions)-1].Replicas)), map[string]*string{}}
	for _, entry := range must(admin.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: name})) {
		if entry.Source == sarama.SourceTopic {
			found.Config[entry.Name] = &entry.Value
		}
	}
	return found
}
