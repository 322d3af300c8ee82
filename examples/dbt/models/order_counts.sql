{{ config(materialized='materialized_view', indexes=[{'columns': ['orders']}]) }}

select shop, count(*) as orders from {{ source('kafka', 'orders') }} group by shop
