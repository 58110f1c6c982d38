"""The admin, and views with one query."""

from django.contrib import admin
from django.http import HttpResponse
from django.urls import path

from .models import Product

admin.site.register(Product, list_display=["name"], search_fields=["name"], date_hierarchy="added")


def first(request):
    return HttpResponse(Product.objects.first().name)


async def add(request, name):
    return HttpResponse((await Product.objects.acreate(name=name)).name)


urlpatterns = [path("admin/", admin.site.urls), path("first", first), path("add/<name>", add)]
