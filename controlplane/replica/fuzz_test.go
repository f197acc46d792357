package replica

import (
	"bytes"
	"testing"

	"github.com/mobula-dev/mobula/controlplane/state"
)

func FuzzBackup(f *testing.F) {
	f.Add(storedBackup(f))
	f.Add(storedBackupWithFiles(f))
	f.Add([]byte(backupMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := openBackup(bytes.NewReader(data))
		if err != nil {
			return
		}
		if info, err := b.finish(b.actors, nil); err == nil &&
			(info.Shards > MaxShards || !(state.Views{b.state.View()}).Whole()) {
			t.Errorf("taken: %v", info)
		}
	})
}

func FuzzServerFile(f *testing.F) {
	f.Add([]byte(`{"format":2,"server":"s","cluster":"c","shards":2,"peers":{"p":{"address":"a","committed":[1,2]}}}`))
	f.Add([]byte(`{"format":2,"server":"s","joining":true,"shards":-1}`))
	f.Add([]byte(`{"format":3}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if file, err := decodeServerFile(serverName, data); err == nil &&
			(file.Server == "" || file.Shards < 0 || file.Shards > MaxShards) {
			t.Errorf("taken: %+v", file)
		}
	})
}
