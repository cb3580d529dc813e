// Reads `mntr` of each server on the command line with Telegraf's input for ZooKeeper. Prints the state of the server
// and the number of values, or the error that Telegraf reports.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/influxdata/telegraf"
	"github.com/influxdata/telegraf/plugins/inputs/zookeeper"
)

type printer struct{ telegraf.Accumulator }

func (printer) AddFields(_ string, fields map[string]interface{}, tags map[string]string, _ ...time.Time) {
	fmt.Println(tags["state"], len(fields))
}

func (printer) AddError(err error) {
	if err != nil {
		fmt.Println("error:", err)
		os.Exit(1)
	}
}

func main() {
	input := zookeeper.Zookeeper{Servers: os.Args[1:]}
	printer{}.AddError(input.Init())
	printer{}.AddError(input.Gather(printer{}))
}
