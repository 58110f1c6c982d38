"""Flask-SQLAlchemy with Flask-Migrate. RELEASE=2 changes a column of a parent table."""

import os

from flask import Flask, jsonify
from flask_migrate import Migrate
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy.exc import IntegrityError

app = Flask(__name__)
app.config["SQLALCHEMY_DATABASE_URI"] = os.environ["DATABASE_URL"]
db = SQLAlchemy(app)
Migrate(app, db)


class Note(db.Model):
    id = db.Column(db.Integer, primary_key=True)
    text = db.Column(db.String, unique=True, nullable=os.environ.get("RELEASE") != "2")


class Comment(db.Model):
    id = db.Column(db.Integer, primary_key=True)
    note = db.Column(db.ForeignKey("note.id", ondelete="CASCADE"))


@app.post("/notes/<text>")
def add(text):
    db.session.add(note := Note(text=text))
    try:
        db.session.commit()
    except IntegrityError:
        return "", 409
    return jsonify(note.text)


if "CREATE_TABLES" in os.environ:
    # With --preload, the parent then has a connection when it forks.
    with app.app_context():
        db.create_all()
