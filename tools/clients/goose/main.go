// Checks that goose rebuilds a table without losing child rows. Arguments: URL TOKEN.
package main

import (
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing/fstest"

	"github.com/pressly/goose/v3"
	_ "github.com/tursodatabase/libsql-client-go/libsql"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func expect(holds bool, what ...any) {
	if !holds {
		panic(fmt.Sprint("failed: ", what))
	}
}

const schema = `CREATE TABLE goose_parent(id INTEGER PRIMARY KEY);
CREATE TABLE goose_child(parent REFERENCES goose_parent ON DELETE CASCADE);
INSERT INTO goose_parent VALUES (1);
INSERT INTO goose_child VALUES (1), (1);`

const rebuild = `DROP TABLE IF EXISTS goose_new;
CREATE TABLE goose_new(id INTEGER PRIMARY KEY, name TEXT);
INSERT INTO goose_new(id) SELECT id FROM goose_parent;
DROP TABLE goose_parent;
ALTER TABLE goose_new RENAME TO goose_parent;`

const keysOff = "PRAGMA foreign_keys=OFF;"
const noTransaction = "-- +goose NO TRANSACTION"

func main() {
	db, err := sql.Open("libsql", os.Args[1]+"?authToken="+os.Args[2])
	check(err)
	check(goose.SetDialect("turso"))
	files := fstest.MapFS{}
	goose.SetBaseFS(files)
	migrate := func(name string, lines ...string) error {
		files[name] = &fstest.MapFile{Data: []byte("-- +goose Up\n" + strings.Join(lines, "\n"))}
		err := goose.Up(db, ".")
		var children int
		check(db.QueryRow("SELECT count(*) FROM goose_child").Scan(&children))
		expect(children == 2, "child rows stay", lines)
		return err
	}
	check(migrate("1_schema.sql", schema))

	// The pragma goes to a stream of its own, or does nothing inside goose's transaction.
	for _, lines := range [][]string{
		{noTransaction, keysOff, rebuild},
		{noTransaction, keysOff, "BEGIN;", rebuild, "COMMIT;"},
		{keysOff, rebuild},
	} {
		err := migrate("2_rebuild.sql", lines...)
		expect(err != nil && strings.Contains(err.Error(), "rows of goose_child"), "advice", err)
	}

	check(migrate("2_rebuild.sql", noTransaction, "-- +goose StatementBegin",
		keysOff, "BEGIN;", rebuild, "COMMIT;", "PRAGMA foreign_keys=ON;", "-- +goose StatementEnd"))
	_, err = db.Exec("UPDATE goose_parent SET name = 'rebuilt'")
	check(err)
	fmt.Println("goose: all checks passed")
}
