// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"io"
	"net"
	"os"
	"os/exec"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestReleasedPortIsFreeAlthoughAChildHadTheSocket(t *testing.T) {
	for name, listen := range map[string]func() (io.Closer, error){
		"TCP": func() (io.Closer, error) { return net.Listen("tcp", "127.0.0.1:7") },
		"UDP": func() (io.Closer, error) { return net.ListenPacket("udp", ":7") },
	} {
		t.Run(name, func(t *testing.T) {
			New(t, "host").Run(t, func() {
				socket, err := listen()
				testkit.Must(t, err)
				inherited, err := socket.(interface{ File() (*os.File, error) }).File()
				testkit.Must(t, err)
				child := exec.Command("sleep", "0.1")
				child.ExtraFiles = []*os.File{inherited}
				testkit.Must(t, child.Start(), inherited.Close())
				Release(t, socket)
				socket, err = listen()
				testkit.Must(t, err, child.Wait())
				testkit.Must(t, socket.Close())
			})
		})
	}
}
