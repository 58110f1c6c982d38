"""FastAPI with SQLModel. The routes below /sync and /async use an engine of that kind."""

import os

from fastapi import Depends, FastAPI, HTTPException
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlmodel import Field, Session, SQLModel, create_engine, select
from sqlmodel.ext.asyncio.session import AsyncSession


class Note(SQLModel, table=True):
    id: int | None = Field(default=None, primary_key=True)
    text: str = Field(unique=True)


url = os.environ["DATABASE_URL"]
engine = create_engine(url, connect_args={"check_same_thread": False})
async_engine = create_async_engine(url.replace("sqlite:", "sqlite+aiosqlite:"))
SQLModel.metadata.create_all(engine)
app = FastAPI()


def open_session():
    with Session(engine) as session:
        yield session


async def open_async_session():
    async with AsyncSession(async_engine) as session:
        yield session


@app.post("/sync/{text}")
def add(text: str, session: Session = Depends(open_session)):
    session.add(note := Note(text=text))
    try:
        session.commit()
    except IntegrityError:
        raise HTTPException(409) from None
    return session.exec(select(Note).where(Note.id == note.id)).one().text


@app.post("/async/{text}")
async def add_async(text: str, session: AsyncSession = Depends(open_async_session)):
    session.add(note := Note(text=text))
    try:
        await session.commit()
    except IntegrityError:
        raise HTTPException(409) from None
    await session.refresh(note)
    return note.text
