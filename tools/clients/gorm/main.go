// Checks GORM, and that its migrations keep child rows. Arguments: URL TOKEN.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	_ "github.com/tursodatabase/libsql-client-go/libsql"
	"gorm.io/driver/sqlite"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"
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

type Pet struct {
	ID      uint
	OwnerID uint
}

type Owner struct {
	ID   uint
	Name string
	Pets []Pet `gorm:"constraint:OnDelete:CASCADE"`
}

func open(token string) *gorm.DB {
	dsn := os.Args[1] + "?authToken=" + token
	dialect := sqlite.New(sqlite.Config{DriverName: "libsql", DSN: dsn})
	db, err := gorm.Open(dialect, &gorm.Config{Logger: logger.Discard})
	check(err)
	return db
}

// As users with a list of tables. Only inspecting the database needs --schema.
func checkRestricted() {
	db := open(os.Getenv("CLERK_TOKEN"))
	owner := Owner{Name: "Bob", Pets: []Pet{{}}}
	check(db.Create(&owner).Error)
	check(db.Model(&owner).Update("name", "Eve").Error)
	err := db.Transaction(func(tx *gorm.DB) error {
		check(tx.Delete(&owner).Error)
		return errors.New("undo")
	})
	var found Owner
	check(db.Preload("Pets").First(&found, owner.ID).Error)
	expect(err != nil && found.Name == "Eve" && len(found.Pets) == 1, "restricted", found)
	_, err = db.Migrator().GetTables()
	expect(err != nil && strings.Contains(err.Error(), "--schema"), "advice", err)
	expect(open(os.Getenv("INSPECTOR_TOKEN")).Migrator().HasTable(&Owner{}), "HasTable")
}

func main() {
	db := open(os.Args[2])
	pets := func() (count int64) {
		check(db.Model(&Pet{}).Count(&count).Error)
		return count
	}
	check(db.AutoMigrate(&Owner{}, &Pet{}))
	check(db.Create(&Owner{Name: "Ada", Pets: []Pet{{}, {}}}).Error)
	err := db.Transaction(func(tx *gorm.DB) error {
		check(tx.Delete(&Owner{ID: 1}).Error)
		return errors.New("undo")
	})
	expect(err != nil && pets() == 2, "rollback")

	// The next version of the model, for which GORM rebuilds the table.
	type Owner struct {
		ID   uint
		Name string `gorm:"default:nobody;check:name <> ''"`
	}
	for _, err := range []error{db.AutoMigrate(&Owner{}), db.Migrator().DropTable(&Owner{})} {
		expect(err != nil && strings.Contains(err.Error(), "rows of pets"), "advice", err)
	}
	err = db.Connection(func(conn *gorm.DB) error {
		conn = conn.Session(&gorm.Session{})
		if err := conn.Exec("PRAGMA foreign_keys=OFF").Error; err != nil {
			return err
		}
		defer conn.Exec("PRAGMA foreign_keys=ON")
		return conn.AutoMigrate(&Owner{})
	})
	check(err)
	expect(db.Exec("UPDATE owners SET name = ''").Error != nil, "the table is rebuilt")
	expect(pets() == 2, "child rows stay")

	check(db.Delete(&Owner{ID: 1}).Error)
	expect(pets() == 0, "cascade")
	checkRestricted()
	fmt.Println("gorm: all checks passed")
}
